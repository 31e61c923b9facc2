/* mount_fuse.h — `rqlite mount`: the FUSE file system above rq/mount_replica.h (docs/use/mount.md,
 * internals/mount.md, "FUSE and the cache process"). It is built only for Linux. */
#ifndef RQ_MOUNT_FUSE_H
#define RQ_MOUNT_FUSE_H

/* argv: the argc words after "mount", and NULL. The process must have only one thread. Returns the
 * exit status when the mount has ended. */
int mount_fs_main(int argc, char **argv);

#endif
