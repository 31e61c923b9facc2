/* node_state.h — the private state of all folders of src/node, at which tests look. */
#ifndef NODE_STATE_H
#define NODE_STATE_H

#include "apply_module_int.h"
#include "database_module_int.h"
#include "membership_module_int.h"
#include "node_root_int.h"
#include "read_module_int.h"
#include "replication_module_int.h"
#include "request_module_int.h"
#include "slot_module_int.h"
#include "snapshot_module_int.h"
#include "speed_module_int.h"
#include "write_module_int.h"

#endif
