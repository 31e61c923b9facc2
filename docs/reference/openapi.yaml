# The node serves this file at /openapi.yaml. CONTRIBUTING.md explains how to add a route.
openapi: 3.1.0
info:
  title: rqlited
  version: "1"
  description: |
    rqlited is SQLite, replicated by Raft. You can send a request to any node. If the request needs the leader, the
    node forwards it. References such as docs/reference/http-api.md#transport-and-common-rules lead to the rules in the folder `docs/reference`.

    **An error in SQL is not an HTTP error.** The status is 200, and the error is in the JSON document. Check `error`
    at the top level and in each result.

    **Errors.** If a request fails as a whole, with any status, the header `X-Rqlite-Error` has a code (the schema
    `ErrorCode`), and `X-Rqlite-Outcome` says whether a write has taken effect (the schema `Outcome`). errors.md
    explains both, and when to repeat a request.

    **Flags.** A flag is a query parameter that is on with the value `true` or without a value, and otherwise off
    (docs/reference/http-api.md#query-parameters). Unknown parameters are ignored.

    **Databases.** The operations that have the header `X-Namespace` work on one database, normally `default`. Choose
    another database with that header, or with a prefix in the path, as in `/databases/shop/db/query`.

    **Permissions.** If the node has a credentials file, the user needs all permissions that the operation lists in
    `x-permissions`. The value `any` means that any one permission is enough (docs/reference/security.md#users).

    **Responses of every operation.** `OPTIONS` always gets 200, and a wrong method gets 405. A malformed request gets
    400, one that is too large gets 413, 414 or 431, one from a web page of another site gets 403, and one for another
    cluster gets 421. An overloaded node responds with 503, and a failure of the cluster can give any status from 500 on
    (docs/reference/http-api.md#transport-and-common-rules).

servers:
  - url: http://localhost:4001
    description: A node with the default address.
  - url: http://localhost:4001/databases/{database}
    description: A named database. This is only for operations that have the header `X-Namespace`.
    variables:
      database: {default: default}

security:
  - {}
  - password: []
  - token: []

tags:
  - name: SQL
    description: Read and write with one request.
  - name: Transactions
    description: Keep a transaction open over several requests (docs/reference/transactions.md#limits).
  - name: Import
    description: Add the rows of a CSV, TSV or JSON file to a table (import.md).
  - name: Databases
    description: Create, list, change and drop named databases.
  - name: Backups
    description: Copy a database out of the cluster, replace it, or return it to an earlier state.
  - name: Activity
    description: See what clients do and have done, and cancel their work.
  - name: Cluster
    description: Inspect and change the members of the cluster.
  - name: Node
    description: Probes, diagnostics and maintenance of the node that receives the request.
  - name: Programs
    description: The endpoints behind librqlite, `rqlite mount` and `--single`.
  - name: libSQL
    description: >-
      The protocol Hrana and the administration routes of libSQL's server, sqld. Protobuf and embedded replicas are not
      supported.

paths:
  /db/execute:
    post:
      operationId: execute
      tags: [SQL]
      summary: Write
      x-permissions: [execute]
      description: >-
        The leader executes the statements in order, and responds when a quorum has stored their changes. Without
        `transaction`, a failed statement does not stop the following ones (docs/reference/http-api.md#executing-statements).
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/transaction"
        - name: online
          in: query
          description: >-
            Run the statements as an online migration, and respond when it has ended (migrations.md). This also needs the
            permissions `query` and `load`.
          schema: {$ref: "#/components/schemas/Flag"}
        - $ref: "#/components/parameters/dropped"
        - $ref: "#/components/parameters/renamed"
        - $ref: "#/components/parameters/rehearse"
        - name: queue
          in: query
          description: >-
            Put the statements into a queue in memory and respond at once. A crash loses the queue (docs/reference/http-api.md#queued-writes).
          schema: {$ref: "#/components/schemas/Flag"}
        - name: wait
          in: query
          description: With `queue`, respond only after the statements have been applied, and report their errors.
          schema: {$ref: "#/components/schemas/Flag"}
        - name: noleader
          in: query
          description: With `queue`, accept the statements even if no leader is known.
          schema: {$ref: "#/components/schemas/Flag"}
        - $ref: "#/components/parameters/idempotency_key"
        - $ref: "#/components/parameters/if_index"
        - $ref: "#/components/parameters/if"
        - $ref: "#/components/parameters/is"
        - $ref: "#/components/parameters/lease"
        - $ref: "#/components/parameters/associative"
        - $ref: "#/components/parameters/blob_array"
        - $ref: "#/components/parameters/exact_blobs"
        - $ref: "#/components/parameters/exact_values"
        - $ref: "#/components/parameters/errors"
        - $ref: "#/components/parameters/raft_index"
        - $ref: "#/components/parameters/timings"
        - $ref: "#/components/parameters/phases"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/db_timeout"
        - $ref: "#/components/parameters/last_insert_id"
        - $ref: "#/components/parameters/rows_affected"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/retries"
        - $ref: "#/components/parameters/redirect"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Statements"}
            example: [["INSERT INTO pet(name, kg) VALUES(?, ?)", "tom", 4.5]]
          text/plain:
            schema:
              description: One SQL text without parameters. It cannot be queued.
              type: string
      responses:
        "200": {$ref: "#/components/responses/Results"}
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "408":
          description: With `queue` and `wait`, the `timeout` has passed. The write stays in the queue.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "409": {$ref: "#/components/responses/MigrationRefused"}
        "412": {$ref: "#/components/responses/ConditionNotMet"}
        "422": {$ref: "#/components/responses/KeyReused"}
        "500": {$ref: "#/components/responses/Failed"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/query:
    get:
      operationId: query
      tags: [SQL]
      summary: Read with SQL in the URL
      x-permissions: [query]
      description: Runs a query on a connection that cannot write. `level` decides which node reads (docs/reference/http-api.md#read-consistency).
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/q"
        - $ref: "#/components/parameters/level"
        - $ref: "#/components/parameters/freshness"
        - $ref: "#/components/parameters/freshness_strict"
        - $ref: "#/components/parameters/linearizable_timeout"
        - $ref: "#/components/parameters/wait_index"
        - $ref: "#/components/parameters/transaction"
        - $ref: "#/components/parameters/associative"
        - $ref: "#/components/parameters/blob_array"
        - $ref: "#/components/parameters/exact_blobs"
        - $ref: "#/components/parameters/exact_values"
        - $ref: "#/components/parameters/errors"
        - $ref: "#/components/parameters/qualify_columns"
        - $ref: "#/components/parameters/raft_index"
        - $ref: "#/components/parameters/timings"
        - $ref: "#/components/parameters/phases"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/db_timeout"
        - $ref: "#/components/parameters/last_insert_id"
        - $ref: "#/components/parameters/rows_affected"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/retries"
        - $ref: "#/components/parameters/redirect"
      responses:
        "200":
          description: The rows, or the error of the statement.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Results"}
              example:
                results: [{columns: [id, name, kg], types: [integer, text, real], values: [[1, rex, 20]]}]
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "500": {$ref: "#/components/responses/Failed"}
        "503": {$ref: "#/components/responses/Unavailable"}
    post:
      operationId: queryMany
      tags: [SQL]
      summary: Read
      x-permissions: [query]
      description: Runs queries, which can have parameters. With `transaction`, all of them see the same state.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/level"
        - $ref: "#/components/parameters/freshness"
        - $ref: "#/components/parameters/freshness_strict"
        - $ref: "#/components/parameters/linearizable_timeout"
        - $ref: "#/components/parameters/wait_index"
        - $ref: "#/components/parameters/transaction"
        - $ref: "#/components/parameters/associative"
        - $ref: "#/components/parameters/blob_array"
        - $ref: "#/components/parameters/exact_blobs"
        - $ref: "#/components/parameters/exact_values"
        - $ref: "#/components/parameters/errors"
        - $ref: "#/components/parameters/qualify_columns"
        - $ref: "#/components/parameters/raft_index"
        - $ref: "#/components/parameters/timings"
        - $ref: "#/components/parameters/phases"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/db_timeout"
        - $ref: "#/components/parameters/last_insert_id"
        - $ref: "#/components/parameters/rows_affected"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/retries"
        - $ref: "#/components/parameters/redirect"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Statements"}
            example: [["SELECT * FROM pet WHERE name = :name", {name: rex}]]
          text/plain:
            schema:
              description: One SQL text without parameters.
              type: string
      responses:
        "200": {$ref: "#/components/responses/Results"}
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "500": {$ref: "#/components/responses/Failed"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/request:
    post:
      operationId: request
      tags: [SQL]
      summary: Read and write
      x-permissions: [query]
      description: >-
        Accepts any mix of reads and writes. If all statements only read, the request runs like `/db/query`. Otherwise
        the leader executes all of them (docs/reference/http-api.md#executing-statements), which also needs the permission `execute`.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/idempotency_key"
        - $ref: "#/components/parameters/if_index"
        - $ref: "#/components/parameters/if"
        - $ref: "#/components/parameters/is"
        - $ref: "#/components/parameters/lease"
        - $ref: "#/components/parameters/level"
        - $ref: "#/components/parameters/freshness"
        - $ref: "#/components/parameters/freshness_strict"
        - $ref: "#/components/parameters/linearizable_timeout"
        - $ref: "#/components/parameters/wait_index"
        - $ref: "#/components/parameters/transaction"
        - $ref: "#/components/parameters/associative"
        - $ref: "#/components/parameters/blob_array"
        - $ref: "#/components/parameters/exact_blobs"
        - $ref: "#/components/parameters/exact_values"
        - $ref: "#/components/parameters/errors"
        - $ref: "#/components/parameters/qualify_columns"
        - $ref: "#/components/parameters/raft_index"
        - $ref: "#/components/parameters/timings"
        - $ref: "#/components/parameters/phases"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/db_timeout"
        - $ref: "#/components/parameters/last_insert_id"
        - $ref: "#/components/parameters/rows_affected"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/retries"
        - $ref: "#/components/parameters/redirect"
      requestBody: {$ref: "#/components/requestBodies/Statements"}
      responses:
        "200": {$ref: "#/components/responses/Results"}
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "412": {$ref: "#/components/responses/ConditionNotMet"}
        "422": {$ref: "#/components/responses/KeyReused"}
        "500": {$ref: "#/components/responses/Failed"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/sql:
    get:
      operationId: showRewrite
      tags: [SQL]
      summary: Return a statement unchanged
      x-permissions: [query]
      description: >-
        In rqlite, this endpoint shows how a statement is rewritten. rqlited never rewrites SQL. Nothing is executed.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/timings"
        - $ref: "#/components/parameters/pretty"
        - name: q
          in: query
          description: The SQL text.
          schema: {type: string, minLength: 1}
          required: true
          example: SELECT random()
      responses:
        "200":
          description: The statement.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Rewrites"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}
    post:
      operationId: showRewrites
      tags: [SQL]
      summary: Return several statements unchanged
      x-permissions: [query]
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/timings"
        - $ref: "#/components/parameters/pretty"
      requestBody: {$ref: "#/components/requestBodies/Statements"}
      responses:
        "200":
          description: The statements.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Rewrites"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/transaction:
    post:
      operationId: beginTransaction
      tags: [Transactions]
      summary: Begin a transaction
      x-permissions: [query]
      description: >-
        The later requests of the transaction can go to any node. They must have the same credentials and database.
        Modes other than `read` and `deferred`, and any write, also need the permission `execute`.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/last_insert_id"
        - $ref: "#/components/parameters/rows_affected"
        - name: mode
          in: query
          description: >-
            `write` takes the writer of the database at the first statement, and `deferred` takes it at the first write.
            `concurrent` lets other writes run between its requests, and `exclusive` never does. `read` only reads.
          schema: {type: string, enum: [write, concurrent, exclusive, deferred, read], default: write}
          example: deferred
      responses:
        "200":
          description: The transaction is open.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            application/json:
              schema:
                type: object
                required: [transaction]
                properties:
                  transaction:
                    description: The ID of the transaction.
                    type: string
          links:
            execute: {operationId: executeInTransaction, parameters: {id: "$response.body#/transaction"}}
            commit: {operationId: commitTransaction, parameters: {id: "$response.body#/transaction"}}
            rollBack: {operationId: rollBackTransaction, parameters: {id: "$response.body#/transaction"}}
            end: {operationId: endTransaction, parameters: {id: "$response.body#/transaction"}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/transaction/{id}:
    post:
      operationId: executeInTransaction
      tags: [Transactions]
      summary: Run statements in a transaction
      x-permissions: [query]
      parameters:
        - $ref: "#/components/parameters/transaction_id"
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/associative"
        - $ref: "#/components/parameters/blob_array"
        - $ref: "#/components/parameters/exact_blobs"
        - $ref: "#/components/parameters/exact_values"
        - $ref: "#/components/parameters/errors"
        - $ref: "#/components/parameters/qualify_columns"
        - $ref: "#/components/parameters/timings"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/db_timeout"
        - $ref: "#/components/parameters/timeout"
      requestBody: {$ref: "#/components/requestBodies/Statements"}
      responses:
        "200":
          description: >-
            The results. A top-level `error` means that the statements were refused, and the transaction is still open.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Results"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoTransaction"}
        "409": {$ref: "#/components/responses/RolledBack"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: endTransaction
      tags: [Transactions]
      summary: End the transaction of any user
      x-permissions: [query]
      description: >-
        Rolls back a transaction that `/db/running` lists, even while one of its requests is running. Without the
        permission `execute`, it is like `rollback`, and ends only the user's own transaction.
      parameters:
        - $ref: "#/components/parameters/transaction_id"
        - $ref: "#/components/parameters/database"
      responses:
        "200":
          description: The transaction was rolled back.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Results"}
        "400":
          description: The request is invalid, or the commit of the transaction is already in progress.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoTransaction"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/transaction/{id}/commit:
    post:
      operationId: commitTransaction
      tags: [Transactions]
      summary: Commit a transaction
      x-permissions: [query]
      description: >-
        Send an `Idempotency-Key`. If the response is lost, you can then repeat the request on any node to learn the
        outcome.
      parameters:
        - $ref: "#/components/parameters/transaction_id"
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/idempotency_key"
        - $ref: "#/components/parameters/raft_index"
        - $ref: "#/components/parameters/timings"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: >-
            If there is no `error`, the transaction is committed. If `error` reports a deferred foreign key, the
            transaction is still open. A commit without a key can also get an `error` that leaves the outcome unknown.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Results"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoTransaction"}
        "409": {$ref: "#/components/responses/RolledBack"}
        "410":
          description: The commit was repeated so late that its key may have been removed. The outcome cannot be known.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Results"}
        "422":
          description: The key belongs to another request. The transaction is still open.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Results"}
        "503":
          description: >-
            Without a key, the request was not executed. With a key, the outcome may not be known yet, so repeat the
            request.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}

  /db/transaction/{id}/rollback:
    post:
      operationId: rollBackTransaction
      tags: [Transactions]
      summary: Roll back a transaction
      x-permissions: [query]
      parameters:
        - $ref: "#/components/parameters/transaction_id"
        - $ref: "#/components/parameters/database"
      responses:
        "200":
          description: The transaction was rolled back.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Results"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoTransaction"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/import:
    post:
      operationId: importFile
      tags: [Import]
      summary: Import a file into a table
      x-permissions: [query, execute]
      description: >-
        The node checks the whole file before it inserts a row. Without `batch`, an import that fails leaves no rows. With
        an `Idempotency-Key`, a repeated request imports only the batches that are missing. This operation refuses an
        unknown parameter.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/idempotency_key"
        - name: table
          in: query
          required: true
          description: The table that gets the rows.
          schema: {type: string, minLength: 1}
          example: pet
        - name: create
          in: query
          description: Create the table, with types that keep the values of the file.
          schema: {$ref: "#/components/schemas/Flag"}
        - name: dry_run
          in: query
          description: Only check the file, and return its first rows. The constraints of the table are not tested.
          schema: {$ref: "#/components/schemas/Flag"}
        - name: batch
          in: query
          description: Commit after so many rows. The earlier batches stay if the import fails.
          schema: {type: integer, format: int64, minimum: 1}
        - name: after
          in: query
          description: Leave out so many rows, because an earlier request has imported them.
          schema: {type: integer, format: int64, minimum: 0}
        - name: progress
          in: query
          description: Send a line of progress every 0.25 s.
          schema: {$ref: "#/components/schemas/Flag"}
        - name: name
          in: query
          description: The name of the file. An extension such as `.tsv` or `.jsonl` states its format.
          schema: {type: string}
        - name: format
          in: query
          description: By default, the name or the start of the file decides.
          schema: {type: string, enum: [csv, json]}
        - name: encoding
          in: query
          description: The encoding, such as `windows-1252`, unless the file has a byte order mark.
          schema: {type: string, pattern: "^[^/,]+$", maxLength: 40, default: UTF-8}
        - name: separator
          in: query
          description: By default, it is the one with which the file is a table. With `none`, the file has one column.
          schema: {type: string, enum: [comma, ",", semicolon, ";", tab, "\t", '\t', space, "|", ":", none]}
        - name: quotes
          in: query
          description: Whether double quotes enclose fields.
          schema: {type: string, enum: ["on", "off"]}
        - name: header
          in: query
          description: The line of the header. The lines above it are left out.
          schema: {type: integer, format: int64, minimum: 1}
        - name: columns
          in: query
          description: >-
            The names of the fields, such as `a,,c`. A field without a name is left out. The file then has no header,
            unless `header` is given. In JSON, these are the members to import.
          schema: {type: string}
        - name: "null"
          in: query
          description: The field that means NULL.
          schema: {type: string, default: "NULL"}
        - name: decimal
          in: query
          description: The decimal mark of numbers such as `1.234,50` and `1,234.50`.
          schema: {type: string, enum: [comma, ",", point, "."]}
        - name: dates
          in: query
          description: The order of day, month and year in dates that are converted to the form `2026-12-31`.
          schema: {type: string, enum: [dmy, mdy, ymd]}
        - name: keep_text
          in: query
          description: Store a field as text if it does not fit its column, instead of refusing the file.
          schema: {$ref: "#/components/schemas/Flag"}
        - name: raw
          in: query
          description: Keep the guard of an export (U+2035) at the start of a field.
          schema: {$ref: "#/components/schemas/Flag"}
        - $ref: "#/components/parameters/db_timeout"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/retries"
      requestBody:
        description: Any content type is accepted, except `multipart/form-data`.
        content:
          application/octet-stream:
            schema:
              description: CSV, TSV, a JSON array of objects, or JSON lines. It may be compressed with gzip.
              type: string
              format: binary
            example: |
              name,kg
              mia,4.5
      responses:
        "200":
          description: >-
            The import has succeeded. If it has sent lines of progress, the last line is the result, which can also be
            an error.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Import"}
              example: {imported: 1, rows: 1, header: 1}
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/Import"}
        "400": {$ref: "#/components/responses/ImportFailure"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/ImportFailure"}
        "409": {$ref: "#/components/responses/ImportFailure"}
        "413": {$ref: "#/components/responses/ImportFailure"}
        "500": {$ref: "#/components/responses/ImportFailure"}
        "503": {$ref: "#/components/responses/ImportFailure"}
    delete:
      operationId: cancelImport
      tags: [Import]
      summary: Cancel an import
      x-permissions: [query, execute]
      description: >-
        Send it to the node that runs the import, as the same user. The response of the import itself says how far it
        has come.
      parameters:
        - $ref: "#/components/parameters/database"
        - name: Idempotency-Key
          in: header
          required: true
          description: The key of the import.
          schema: {type: string, pattern: "^[!-~]+$", maxLength: 255}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/ImportFailure"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/ImportFailure"}
        "503": {$ref: "#/components/responses/ImportFailure"}

  /databases:
    get:
      operationId: listDatabases
      tags: [Databases]
      summary: List databases
      x-permissions: [any]
      description: Lists the databases for which the user has a permission, ordered by name.
      parameters:
        - $ref: "#/components/parameters/catalog_level"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
        - name: match
          in: query
          description: List only the names that match this glob pattern.
          schema: {type: string, maxLength: 127}
          example: shop*
        - name: after
          in: query
          description: List only the names after this one.
          schema: {type: string, maxLength: 63}
        - name: limit
          in: query
          description: The largest number of databases in the response.
          schema: {type: integer, minimum: 1, maximum: 10000, default: 1000}
      responses:
        "200":
          description: One page of the list.
          content:
            application/json:
              schema:
                type: object
                required: [databases]
                properties:
                  databases:
                    description: The databases, without their `settings`.
                    type: array
                    items: {$ref: "#/components/schemas/Database"}
                  next:
                    description: Present if more databases match. Pass it as `after` to get the next page.
                    type: string
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /databases/{name}:
    put:
      operationId: createDatabase
      tags: [Databases]
      summary: Create a database
      x-permissions: [databases]
      description: >-
        Creates a database that is empty, has the content of a file, or is a fork of another database. A file or a fork
        also needs the permission `load`. A fork needs `backup` for its source, and with `at` also `databases` for its
        source. Settings need `execute`.
      parameters:
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/path"
        - $ref: "#/components/parameters/no_integrity_check"
        - $ref: "#/components/parameters/timeout"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NewDatabase"}
            example: {limits: {size: 1000000}}
          application/octet-stream:
            schema:
              description: A SQLite file, which may be compressed with gzip.
              type: string
              format: binary
      responses:
        "201": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404":
          description: The source of the fork does not exist.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "409":
          description: A database with this name exists.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "413":
          description: The content is larger than the limit.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "500": {$ref: "#/components/responses/Failed"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}
    get:
      operationId: getDatabase
      tags: [Databases]
      summary: Show a database
      x-permissions: [any]
      parameters:
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/catalog_level"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
        - name: brief
          in: query
          description: Do not open the database. The response then has `altered_index` instead of `settings`.
          schema: {$ref: "#/components/schemas/Flag"}
      responses:
        "200":
          description: The database.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Database"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "503": {$ref: "#/components/responses/Unavailable"}
    patch:
      operationId: changeDatabase
      tags: [Databases]
      summary: Rename a database, or change its limits or settings
      x-permissions: [databases]
      description: >-
        Change `settings` in a request of their own, which also needs the permission `execute`. A rename needs
        `databases` for both names, and a change of limits needs it for all names. `default` cannot be renamed or
        limited.
      parameters:
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/path"
        - $ref: "#/components/parameters/timeout"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/DatabaseChange"}
            example: {limits: {statement_timeout: 5s}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "409":
          description: A database with the new name exists.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: dropDatabase
      tags: [Databases]
      summary: Drop a database
      x-permissions: [databases]
      description: Drops the database at once, without a confirmation. `default` cannot be dropped.
      parameters:
        - $ref: "#/components/parameters/name"
        - $ref: "#/components/parameters/timeout"
        - name: if_index
          in: query
          description: Drop the database only if it has not changed after this log index.
          schema: {type: integer, format: int64, minimum: 1}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "412":
          description: The database has changed after `if_index`, and was not dropped.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/backup:
    get:
      operationId: backUp
      tags: [Backups]
      summary: Download a backup
      x-permissions: [backup]
      description: >-
        Returns one database as of one log index, including all writes that were acknowledged before the request. If the
        backup fails after its first byte, the node closes the connection (docs/reference/loads.md#downloads).
      parameters:
        - $ref: "#/components/parameters/database"
        - name: fmt
          in: query
          description: >-
            `binary` is a SQLite file in WAL mode, `delete` is one in rollback journal mode, and `sql` is SQL text.
          schema: {type: string, enum: [binary, delete, sql], default: binary}
        - name: vacuum
          in: query
          description: Vacuum the copy, which is then in rollback journal mode. This needs the format `binary`.
          schema: {$ref: "#/components/schemas/Flag"}
        - name: compress
          in: query
          description: >-
            Compress the backup with gzip. The `Content-Type` stays the same, and there is no `Content-Encoding`.
          schema: {$ref: "#/components/schemas/Flag"}
        - name: tables
          in: query
          description: >-
            With `fmt=sql`, the tables and views to include, separated by commas. The default is all of them.
          schema: {type: string}
        - name: noleader
          in: query
          description: Copy the database of the receiving node, which can lack the latest writes.
          schema: {$ref: "#/components/schemas/Flag"}
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/redirect"
      responses:
        "200":
          description: The backup.
          headers:
            X-Rqlite-Warning:
              description: >-
                Present if the cluster has several databases, and the request has chosen neither a database nor tables.
              schema: {type: string}
          content:
            application/octet-stream:
              schema: {type: string, format: binary}
            application/sql: {}
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404":
          description: The database does not exist, or a name in `tables` does not.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "500":
          description: >-
            The backup has failed. As in rqlite, `vacuum` with another format than `binary` also gets this status.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/load:
    post:
      operationId: load
      tags: [Backups]
      summary: Load a database file or SQL text
      x-permissions: [load]
      description: >-
        A database file replaces the database on all nodes. SQL text is executed on the existing database. The node
        recognises the format, and compression with gzip, from the body (docs/reference/loads.md#loads).
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/no_integrity_check"
        - name: if_index
          in: query
          description: Load an uncompressed file only if the database has not changed after this log index.
          schema: {type: integer, format: int64, minimum: 1}
        - name: Repr-Digest
          in: header
          description: The digest of the file, as `sha-256=:BASE64:`. It allows you to resume an interrupted upload.
          schema: {type: string}
        - name: Upload-Offset
          in: header
          description: The position in the file at which this body resumes the upload.
          schema: {type: integer, format: int64, minimum: 0}
        - $ref: "#/components/parameters/lease"
        - $ref: "#/components/parameters/last_insert_id"
        - $ref: "#/components/parameters/rows_affected"
        - $ref: "#/components/parameters/timings"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/retries"
        - $ref: "#/components/parameters/redirect"
      requestBody: {$ref: "#/components/requestBodies/Content"}
      responses:
        "200":
          description: The result, which can contain an error of the SQL text.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Results"}
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
            Upload-Offset:
              description: >-
                How many bytes the node has kept. A request with `Repr-Digest` and an empty body gets this header and no
                document.
              schema: {type: integer, format: int64}
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "409":
          description: The user, digest, offset or size does not match the interrupted upload.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "412": {$ref: "#/components/responses/ConditionNotMet"}
        "413":
          description: The database is larger than the limit.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "500":
          description: >-
            The file is damaged, or the leader is not available. The text says so if the file may
            have been loaded.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503": {$ref: "#/components/responses/Unavailable"}

  /boot:
    post:
      operationId: boot
      tags: [Backups]
      summary: Replace the database of a single node
      x-permissions: [load]
      description: Replaces the database `default` in a cluster of one node, and takes a snapshot (docs/reference/loads.md#loads).
      parameters:
        - $ref: "#/components/parameters/no_integrity_check"
      requestBody: {$ref: "#/components/requestBodies/Content"}
      responses:
        "200":
          description: The database was replaced.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "501":
          description: The request has chosen another database than `default`.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503":
          description: >-
            The node is not the leader or not the only member. As in rqlite, a damaged or very short body also gets this
            status.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}

  /db/restore:
    post:
      operationId: restore
      tags: [Backups]
      summary: Return a database to an earlier state
      x-permissions: [databases, load]
      description: >-
        Replaces the content of the database with an earlier state from the log archive. Without a body, it creates a
        dropped database again as it was before the drop.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/timeout"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Restore"}
      responses:
        "200":
          description: The database is restored.
          content:
            application/json:
              schema:
                type: object
                properties:
                  notice:
                    type: string
                    description: Which database and backup a restore without a body has used, if the log archive does not cover the drop.
        "400":
          description: The request is invalid, there is no log archive, or the archive does not contain this moment.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "500": {$ref: "#/components/responses/Failed"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /auto-backup:
    post:
      operationId: runAutomaticBackup
      tags: [Backups]
      summary: Make the automatic backup now
      x-permissions: [backup]
      description: >-
        Responds when the object store has all writes that were acknowledged before the request. The user needs the
        permission for `default`, and a signed token does not suffice (docs/reference/backups.md#uploads).
      parameters:
        - $ref: "#/components/parameters/redirect"
      responses:
        "200":
          description: The backup is complete.
          content:
            application/json:
              schema:
                type: object
                required: [index]
                properties:
                  index:
                    description: The log index that the backup has reached.
                    type: integer
                    format: int64
        "301": {$ref: "#/components/responses/Redirect"}
        "400":
          description: The leader was started without `-auto-backup`.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "500": {$ref: "#/components/responses/Failed"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/changes:
    get:
      operationId: streamChanges
      tags: [Activity]
      summary: Stream changed rows
      x-permissions: [query]
      description: >-
        Streams the committed changes that the receiving node has captured. Each line contains the changes of one log
        entry (docs/reference/changes.md#the-stream).
      parameters:
        - $ref: "#/components/parameters/database"
        - name: after
          in: query
          description: Begin after this log index. By default, the stream has only new changes.
          schema: {type: integer, format: int64, minimum: 0}
        - name: Last-Event-ID
          in: header
          description: Overrides `after`. A browser sends this header when it reconnects.
          schema: {type: integer, format: int64, minimum: 0}
        - name: cluster
          in: query
          description: The header `X-Rqlite-Cluster` of the response from which you took the index.
          schema: {type: string}
        - name: tables
          in: query
          description: Send only the changes of these tables. Separate up to 1000 names by commas.
          schema: {type: string}
        - name: nofollow
          in: query
          description: End the response after the changes that were acknowledged before the request.
          schema: {$ref: "#/components/schemas/Flag"}
          example: true
        - name: level
          in: query
          description: With `none`, `nofollow` needs no leader, and ends after the changes that this node has applied.
          schema: {type: string, enum: [none, linearizable], default: linearizable}
        - name: fmt
          in: query
          description: >-
            Send server-sent events. `Accept: text/event-stream` has the same effect.
          schema: {type: string, enum: [sse]}
      responses:
        "200":
          description: The stream. docs/reference/changes.md#groups-and-events describes its lines.
          content:
            application/x-ndjson: {}
            text/event-stream: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404":
          description: The database does not exist, or the node was started without `-cdc-config`.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "409":
          description: The index comes from another cluster, or from before the creation of the database.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "410":
          description: The node no longer has the changes that follow `after`.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            application/json:
              schema:
                type: object
                required: [error]
                properties:
                  error: {type: string}
                  available_after:
                    description: The lowest value of `after` that this node can serve.
                    type: integer
                    format: int64
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/optimize:
    post:
      operationId: optimize
      tags: [SQL]
      summary: Update the statistics of the query planner
      x-permissions: [optimize]
      description: The leader analyzes the tables whose statistics are missing or outdated (docs/reference/loads.md).
      parameters:
        - $ref: "#/components/parameters/database"
        - name: limit
          in: query
          description: About how many rows of each index are read. 0 reads all of them.
          schema: {type: integer, minimum: 0, maximum: 2147483647, default: 1000}
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/redirect"
      responses:
        "200":
          description: The statistics are up to date.
          content:
            application/json:
              schema:
                type: object
                required: [tables_optimized]
                properties:
                  tables_optimized: {type: integer}
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "500":
          description: The analysis has failed.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/history:
    get:
      operationId: searchHistory
      tags: [Activity]
      summary: List committed commands
      x-permissions: [backup]
      description: Searches the log of the receiving node and then the log archive, newest first (docs/reference/monitoring.md#the-history-of-commands).
      parameters:
        - $ref: "#/components/parameters/database"
        - name: limit
          in: query
          description: The number of commands. A page always ends with a complete log entry, so it can have more.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 50}
        - name: before
          in: query
          description: List only entries with a lower index.
          schema: {type: integer, format: int64, minimum: 1}
        - name: until
          in: query
          description: List only entries up to this time.
          schema: {type: string, format: date-time}
        - name: user
          in: query
          description: List only the commands of this user.
          schema: {type: string}
        - name: match
          in: query
          description: List only commands that contain this text. ASCII letters match in either case.
          schema: {type: string}
          example: CREATE TABLE
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: One page of the history. The search stops after two seconds, so a page can be short.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/History"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/running:
    get:
      operationId: listRunning
      tags: [Activity]
      summary: List the running requests of this node or of all members
      x-permissions: [status, query]
      description: Backups, loads of database files and the node's own statements are not listed.
      parameters:
        - $ref: "#/components/parameters/database"
        - name: all
          in: query
          description: Also list the requests of every other database for which the user has the permissions.
          schema: {$ref: "#/components/schemas/Flag"}
        - name: cluster
          in: query
          description: Ask all members, and wait 2 s for them by default. This needs no leader.
          schema: {$ref: "#/components/schemas/Flag"}
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/pretty"
      responses:
        "200":
          description: The requests and transactions.
          content:
            application/json:
              schema:
                anyOf:
                  - $ref: "#/components/schemas/Running"
                  - type: object
                    description: With `cluster`.
                    required: [nodes, unanswered]
                    properties:
                      nodes:
                        description: The lists of each member that has answered, by its ID.
                        type: object
                        additionalProperties: {$ref: "#/components/schemas/Running"}
                      unanswered: {type: array, items: {$ref: "#/components/schemas/Unanswered"}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/running/{id}:
    delete:
      operationId: cancelRequest
      tags: [Activity]
      summary: Cancel a request
      x-permissions: [status, query, execute]
      description: >-
        The client of the canceled request gets an error, unless its write has just finished (docs/reference/monitoring.md#running-requests).
      parameters:
        - $ref: "#/components/parameters/listed_id"
        - $ref: "#/components/parameters/database"
        - name: node
          in: query
          description: The ID of the member that has listed the request. The default is the receiving node.
          schema: {type: string}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404":
          description: The request has ended or runs on another node, or `node` is no member.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "409":
          description: >-
            This node cannot cancel the request. Only the leader can cancel a write, and only before it is in the log.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/writers:
    get:
      operationId: listWriters
      tags: [Activity]
      summary: List what holds a writer and what waits for it
      x-permissions: [status, query]
      description: >-
        Each database has one writer. The node gets these lists from the leader, and waits 3 s for it by default
        (docs/reference/monitoring.md#running-requests).
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/all_writers"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: The lists.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Writers"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/writers/{id}:
    delete:
      operationId: endWriter
      tags: [Activity]
      summary: End work that holds a writer or waits for it
      x-permissions: [status, query, execute]
      parameters:
        - $ref: "#/components/parameters/listed_id"
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/all_writers"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: The work was ended, and none of its changes are kept. docs/reference/monitoring.md#running-requests has the exception.
          content:
            application/json:
              schema: {type: object}
        "202":
          description: >-
            A running write or commit was interrupted. If it had just finished, it succeeds. Its own client gets the
            outcome.
          content:
            application/json:
              schema: {type: object}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404":
          description: The work is no longer listed, or the user lacks the permissions for its database.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "409":
          description: >-
            The work cannot be ended. It is already in the log, runs together with another write, is a waiting batch of
            the write queue, or is necessary for the database.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503":
          description: No leader has responded. The work may have been ended.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}

  /db/statements:
    get:
      operationId: listStatements
      tags: [Activity]
      summary: Show the totals of each statement
      x-permissions: [status, query]
      description: >-
        Adds up the totals of all members, and waits 2 s for them by default. No leader is needed (docs/reference/monitoring.md#statements).
      parameters:
        - $ref: "#/components/parameters/database"
        - name: order
          in: query
          description: The field to sort by, in descending order.
          schema:
            type: string
            enum: [total_time, p99_time, max_time, wait_time, calls, errors, conflicts, rows_returned, rows_changed, scan_steps]
            default: total_time
        - name: limit
          in: query
          description: The largest number of statements in the response.
          schema: {type: integer, minimum: 1, maximum: 512, default: 50}
        - $ref: "#/components/parameters/all_statements"
        - $ref: "#/components/parameters/local"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: The totals.
          content:
            application/json:
              schema:
                type: object
                required: [statements]
                properties:
                  statements: {type: array, items: {$ref: "#/components/schemas/StatementTotals"}}
                  omitted_calls:
                    description: The number of calls that were not recorded for lack of memory.
                    type: integer
                    format: int64
                  unanswered:
                    description: The members whose totals are missing.
                    type: array
                    items: {$ref: "#/components/schemas/Unanswered"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: resetStatements
      tags: [Activity]
      summary: Reset the totals on all members
      x-permissions: [status, query, execute]
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/all_statements"
        - $ref: "#/components/parameters/local"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: The members that have responded have reset their totals.
          content:
            application/json:
              schema:
                type: object
                properties:
                  unanswered:
                    description: The other members.
                    type: array
                    items: {$ref: "#/components/schemas/Unanswered"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /activity:
    get:
      operationId: getActivity
      tags: [Activity]
      summary: Get the load of the last hour, the latest events and the running jobs of each member
      x-permissions: [status]
      description: The node asks all members, and waits 2 s for them by default. This needs no leader.
      parameters:
        - $ref: "#/components/parameters/local"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: The reports.
          content:
            application/json:
              schema:
                anyOf:
                  - type: object
                    required: [nodes, unanswered]
                    properties:
                      nodes:
                        description: The report of each member that has answered, by its ID.
                        type: object
                        additionalProperties: {$ref: "#/components/schemas/Activity"}
                      unanswered: {type: array, items: {$ref: "#/components/schemas/Unanswered"}}
                  - $ref: "#/components/schemas/Activity"
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /nodes:
    get:
      operationId: listNodes
      tags: [Cluster]
      summary: List the members
      x-permissions: [status]
      description: Contacts all voters in parallel, and lists them by ID.
      parameters:
        - name: nonvoters
          in: query
          description: Include the read replicas.
          schema: {$ref: "#/components/schemas/Flag"}
        - name: ver
          in: query
          description: With `2`, the response contains an array.
          schema: {type: string, enum: ["1", "2"]}
        - $ref: "#/components/parameters/progress"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/retries"
      responses:
        "200":
          description: An object that maps each ID to a member. With `ver=2`, it maps `nodes` to an array of members.
          content:
            application/json:
              schema:
                type: object
                additionalProperties:
                  oneOf:
                    - $ref: "#/components/schemas/Member"
                    - {type: array, items: {$ref: "#/components/schemas/Member"}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /leader:
    get:
      operationId: getLeader
      tags: [Cluster]
      summary: Show the leader
      x-permissions: [leader-ops]
      parameters:
        - $ref: "#/components/parameters/progress"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/retries"
      responses:
        "200":
          description: The leader.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Member"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/MembershipUnavailable"}
    post:
      operationId: transferLeadership
      tags: [Cluster]
      summary: Transfer the leadership
      x-permissions: [leader-ops]
      description: >-
        The body names the new leader, and is read as JSON whatever its type. Without an ID, any voter can
        become the leader (docs/reference/cluster.md#which-node-leads).
      parameters:
        - name: wait
          in: query
          description: >-
            Respond when the transfer has ended.
          schema: {$ref: "#/components/schemas/Flag"}
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/redirect"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Successor"}
      responses:
        "200":
          description: With `wait`, the transfer is complete. Otherwise the request was only accepted.
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoMember"}
        "500": {$ref: "#/components/responses/MembershipFailed"}
        "503": {$ref: "#/components/responses/MembershipUnavailable"}

  /remove:
    delete:
      operationId: removeNode
      tags: [Cluster]
      summary: Remove a member
      x-permissions: [remove]
      parameters:
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/redirect"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/MemberId"}
            example: {id: node-3}
      responses:
        "200":
          description: >-
            If the body is empty, the member was removed. If no member has this ID, a text says that nothing was
            removed.
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/InvalidMember"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "500": {$ref: "#/components/responses/MembershipFailed"}
        "503": {$ref: "#/components/responses/MembershipUnavailable"}

  /promote:
    post:
      operationId: promoteNode
      tags: [Cluster]
      summary: Make a read replica a voter
      x-permissions: [promote]
      description: The request can be repeated (docs/reference/cluster.md#read-replicas).
      parameters:
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/redirect"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/MemberId"}
            example: {id: node-3}
      responses:
        "200":
          description: The member is a voter.
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/InvalidMember"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoMember"}
        "409": {$ref: "#/components/responses/RolesNotSupported"}
        "500": {$ref: "#/components/responses/MembershipFailed"}
        "503": {$ref: "#/components/responses/MembershipUnavailable"}

  /demote:
    post:
      operationId: demoteNode
      tags: [Cluster]
      summary: Make a voter a read replica
      x-permissions: [demote]
      description: The request can be repeated (docs/reference/cluster.md#read-replicas).
      parameters:
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/redirect"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/MemberId"}
            example: {id: node-3}
      responses:
        "200":
          description: The member is a read replica.
        "301": {$ref: "#/components/responses/Redirect"}
        "400": {$ref: "#/components/responses/InvalidMember"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoMember"}
        "409": {$ref: "#/components/responses/RolesNotSupported"}
        "500": {$ref: "#/components/responses/MembershipFailed"}
        "503": {$ref: "#/components/responses/MembershipUnavailable"}

  /recover:
    get:
      operationId: getRecoveryPlan
      tags: [Cluster]
      summary: Show the plan of a recovery
      x-permissions: [remove, load]
      description: >-
        The node asks the other members and lists the store of `-auto-backup`. It changes nothing. `rqlited recover` prints
        this text (docs/reference/cluster.md#recovery).
      responses:
        "200":
          description: The facts, the plan and the command that orders it; or that there is nothing to recover.
          content:
            text/plain:
              schema: {type: string}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "409": {$ref: "#/components/responses/RecoveryRefused"}
        "503": {$ref: "#/components/responses/Unavailable"}
    post:
      operationId: recover
      tags: [Cluster]
      summary: Replace a cluster
      x-permissions: [remove, load]
      description: >-
        Without a leader, the node forms a new cluster from the survivors. With a leader, the cluster replaces the one that it
        is a copy of, or the one that owns its store. The request can be repeated (docs/reference/cluster.md#recovery).
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [replace]
              additionalProperties: false
              properties:
                replace:
                  description: The id of the cluster that ends.
                  type: string
                  pattern: "^[0-9a-f]{1,16}$"
                lost:
                  description: The IDs of exactly those members that are lost, separated by commas.
                  type: string
                accept_loss:
                  description: Go on although the backup may have writes that this cluster lacks.
                  type: boolean
            example: {replace: 6b2ac16c37cfe6c0, lost: "1,3"}
      responses:
        "200":
          description: That cluster has been replaced.
          content:
            text/plain:
              schema: {type: string}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "409": {$ref: "#/components/responses/RecoveryRefused"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /cluster-version:
    get:
      operationId: getClusterVersion
      tags: [Cluster]
      summary: Show the cluster version
      x-permissions: [status]
      description: The cluster version decides which formats the nodes may write (docs/reference/versions.md).
      parameters:
        - $ref: "#/components/parameters/pretty"
      responses:
        "200":
          description: The versions as the receiving node knows them.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ClusterVersion"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}
    post:
      operationId: confirmUpgrade
      tags: [Cluster]
      summary: Raise the cluster version
      x-permissions: [status, remove]
      description: >-
        Confirms an upgrade. This cannot be undone: a release that does not support the new version can no longer be a
        member.
      parameters:
        - $ref: "#/components/parameters/timeout"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Confirmation"}
            example: {version: 3}
      responses:
        "200":
          description: The cluster has this version.
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "409":
          description: >-
            The cluster cannot change to this version, for example because a member does not support it. The text gives
            the reason.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503":
          description: >-
            The node is not ready, or the outcome is not known. Repeat the request to learn whether the version has
            risen.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}

  /readyz:
    get:
      operationId: checkReady
      tags: [Node]
      summary: Check that the node is ready
      x-permissions: [ready]
      description: The response has one line for each check (docs/reference/monitoring.md#probes).
      parameters:
        - $ref: "#/components/parameters/probe_noleader"
        - $ref: "#/components/parameters/reads"
        - $ref: "#/components/parameters/sync"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/retries"
      responses:
        "200":
          description: The node is ready.
          content:
            text/plain:
              schema: {type: string}
              example: "[+]node ok\n[+]leader ok\n[+]store ok\n[+]db ok"
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503":
          description: The node is not ready. The last lines give the reason.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}

  /health:
    get:
      operationId: checkHealth
      tags: [Node]
      summary: Check the node and list the problems of the cluster
      x-permissions: []
      description: >-
        Runs the checks of `/readyz`. A user with the permission `status` gets JSON, and other clients get the text of
        `/readyz` (docs/reference/monitoring.md#conditions).
      parameters:
        - name: local
          in: query
          description: Respond at once with status 200, and list only the conditions that this node has measured.
          schema: {$ref: "#/components/schemas/Flag"}
        - $ref: "#/components/parameters/probe_noleader"
        - $ref: "#/components/parameters/reads"
        - $ref: "#/components/parameters/sync"
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
        - $ref: "#/components/parameters/retries"
      responses:
        "200":
          description: The node is ready.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Health"}
            text/plain: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "503":
          description: The node is not ready.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Health"}
            text/plain: {}

  /status:
    get:
      operationId: getStatus
      tags: [Node]
      summary: Show the state of the node
      x-permissions: [status]
      description: The node responds even if its disk or its database is stuck (docs/reference/monitoring.md#counters-of-rqlite).
      parameters:
        - $ref: "#/components/parameters/pretty"
        - name: key
          in: query
          description: >-
            Return only the value at this path, such as `store.raft.state`. That value can have any JSON type. An
            unknown path gives `{}`.
          schema: {type: string}
      responses:
        "200":
          description: The state. The schema describes the response without `key`.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Status"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}

  /metrics:
    get:
      operationId: getMetrics
      tags: [Node]
      summary: Get metrics for Prometheus
      x-permissions: [status]
      responses:
        "200":
          description: The metrics in the Prometheus text format, version 0.0.4.
          content:
            text/plain:
              schema: {type: string}
        "401": {$ref: "#/components/responses/Unauthorized"}

  /metrics/samples:
    get:
      operationId: getMetricSamples
      tags: [Node]
      summary: Get this node's metrics of the last half hour
      x-permissions: [status]
      parameters:
        - name: at
          in: query
          description: Return only the last sample at or before this time (RFC 3339).
          schema: {type: string, format: date-time}
        - name: since
          in: query
          description: Return only the samples after this time. It excludes `at`.
          schema: {type: string, format: date-time}
        - $ref: "#/components/parameters/pretty"
      responses:
        "200":
          description: The samples (docs/reference/monitoring.md#counters-of-rqlite).
          content:
            application/json:
              schema:
                type: object
                required: [cdc_enabled, collection_interval, id, start_time, time, values]
                properties:
                  cdc_enabled: {type: boolean}
                  collection_interval: {type: string}
                  id: {type: string, description: The ID of this node.}
                  start_time: {type: string, format: date-time}
                  time: {type: string, format: date-time}
                  values:
                    description: The samples, oldest first.
                    type: array
                    items:
                      type: object
                      required: [timestamp, values]
                      properties:
                        timestamp: {type: string, format: date-time}
                        values:
                          description: The values by name space and name, as in `/metrics/metadata`.
                          type: object
                          additionalProperties: {type: object}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404":
          description: There is no sample at or before `at`.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503": {$ref: "#/components/responses/Unavailable"}

  /metrics/metadata:
    get:
      operationId: getMetricMetadata
      tags: [Node]
      summary: Describe the metrics of the samples
      x-permissions: [status]
      parameters:
        - $ref: "#/components/parameters/pretty"
      responses:
        "200":
          description: The metrics by name space and name.
          content:
            application/json:
              schema:
                type: object
                additionalProperties:
                  type: object
                  additionalProperties:
                    type: object
                    required: [type, unit, description]
                    properties:
                      type: {type: string, enum: [counter, gauge, info]}
                      unit: {type: string, description: "A code of UCUM, such as `By`. It is empty for a count."}
                      description: {type: string}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}

  /debug/vars:
    get:
      operationId: getCounters
      tags: [Node]
      summary: Get the counters that rqlite has
      x-permissions: [status]
      parameters:
        - name: key
          in: query
          description: Return only the entry with this name.
          schema: {type: string}
          example: http
      responses:
        "200":
          description: The counters (docs/reference/monitoring.md#counters-of-rqlite).
          content:
            application/json:
              schema: {type: object}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}

  /debug/pprof/cmdline:
    get:
      operationId: getCommandLine
      tags: [Node]
      summary: Show the command line
      x-permissions: [status]
      responses:
        "200":
          description: The arguments of the process without their secrets, separated by NUL bytes.
          content:
            text/plain:
              schema: {type: string}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404":
          description: The node was started without `-http-pprof`.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}

  /snapshot:
    post:
      operationId: takeSnapshot
      tags: [Node]
      summary: Take a snapshot
      x-permissions: [snapshot]
      description: Updates the snapshot of all databases on this node, and removes the log entries that it covers.
      parameters:
        - name: trailing_logs
          in: query
          description: The number of log entries to keep. If it is absent or not positive, the node uses its default.
          schema: {type: integer, format: int64}
      responses:
        "200":
          description: The snapshot is complete.
        "204":
          description: Nothing has changed since the last snapshot.
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "500":
          description: The snapshot has failed, or another snapshot is in progress.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503": {$ref: "#/components/responses/Unavailable"}

  /reap:
    post:
      operationId: reapSnapshots
      tags: [Node]
      summary: Remove old snapshots
      x-permissions: [snapshot]
      description: >-
        This endpoint exists for clients of rqlite. A node has only one snapshot, so there is nothing to remove.
      responses:
        "200":
          description: Both numbers are always 0.
          content:
            application/json:
              schema:
                type: object
                required: [snapshots_reaped, wals_checkpointed]
                properties:
                  snapshots_reaped: {type: integer, format: int64}
                  wals_checkpointed: {type: integer, format: int64}
              example: {snapshots_reaped: 0, wals_checkpointed: 0}
        "401": {$ref: "#/components/responses/Unauthorized"}

  /licenses:
    get:
      operationId: getLicenses
      tags: [Node]
      summary: Show the licences
      x-permissions: [status]
      responses:
        "200":
          description: The licences of the program and its libraries.
          content:
            text/plain:
              schema: {type: string}
        "401": {$ref: "#/components/responses/Unauthorized"}

  /openapi.yaml:
    get:
      operationId: getDescription
      tags: [Node]
      summary: Get this description
      x-permissions: []
      security: []
      description: >-
        `HEAD` works too.
      responses:
        "200":
          description: The OpenAPI description of the release that this node runs.
          content:
            application/yaml: {}
        "304": {$ref: "#/components/responses/NotModified"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /console/:
    get:
      operationId: getConsole
      tags: [Node]
      summary: Open the web console
      x-permissions: [ui]
      description: >-
        `HEAD` works too. `/console` redirects to this page (docs/reference/console.md#endpoints-of-the-page).
      responses:
        "200":
          description: The page.
          content:
            text/html: {}
        "304": {$ref: "#/components/responses/NotModified"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /db/pages/read:
    post:
      operationId: readPages
      tags: [Programs]
      summary: Read pages of a database
      x-permissions: [pages, query]
      description: The messages are defined in `include/internal/rq/wire/pages.h`.
      parameters:
        - $ref: "#/components/parameters/database"
      requestBody: {$ref: "#/components/requestBodies/Message"}
      responses:
        "200": {$ref: "#/components/responses/Message"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "4XX": {$ref: "#/components/responses/PagesFailure"}
        "5XX": {$ref: "#/components/responses/PagesFailure"}

  /db/pages/write:
    post:
      operationId: writePages
      tags: [Programs]
      summary: Take or release the writer, or commit pages
      x-permissions: [pages, query, execute]
      description: The messages are defined in `include/internal/rq/wire/pages.h`.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/lease"
      requestBody: {$ref: "#/components/requestBodies/Message"}
      responses:
        "200": {$ref: "#/components/responses/Message"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "4XX": {$ref: "#/components/responses/PagesFailure"}
        "5XX": {$ref: "#/components/responses/PagesFailure"}

  /db/migration:
    put:
      operationId: openMigration
      tags: [Databases]
      summary: Open a migration that a tool makes in a fork
      x-permissions: [execute, query, load]
      description: For both forks, the user also needs `databases` and `backup` (migrations.md).
      parameters:
        - $ref: "#/components/parameters/database"
        - name: base
          in: query
          required: true
          description: An exact fork of the database, which stays as it is.
          schema: {$ref: "#/components/schemas/Name"}
        - name: fork
          in: query
          required: true
          description: An exact fork of the base, which the tool migrates.
          schema: {$ref: "#/components/schemas/Name"}
        - $ref: "#/components/parameters/timeout"
      responses:
        "200": {$ref: "#/components/responses/Migration"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "409": {$ref: "#/components/responses/MigrationRefused"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}
    post:
      operationId: switchMigration
      tags: [Databases]
      summary: Merge the changed rows into the fork, and switch to it
      x-permissions: [execute, query, load]
      description: The response comes when the migration has ended. After a failure it stays open.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/migration_id"
        - $ref: "#/components/parameters/dropped"
        - $ref: "#/components/parameters/renamed"
        - $ref: "#/components/parameters/rehearse"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200": {$ref: "#/components/responses/Migration"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "409": {$ref: "#/components/responses/MigrationRefused"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: cancelMigration
      tags: [Databases]
      summary: Cancel the migration, and drop its forks
      x-permissions: [execute, query, load]
      description: If it is too late, the state in the response is `switched`.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/migration_id"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200": {$ref: "#/components/responses/Migration"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "409": {$ref: "#/components/responses/MigrationRefused"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /migrations:
    get:
      operationId: listMigrations
      tags: [Databases]
      summary: List the last online migration of each database
      x-permissions: [any]
      description: A user sees the databases for which it has the permission `query`.
      parameters:
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: The migrations, oldest first.
          content:
            application/json:
              schema:
                type: object
                required: [migrations]
                properties:
                  migrations: {type: array, items: {$ref: "#/components/schemas/Migration"}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /trash:
    get:
      operationId: listTrash
      tags: [Databases]
      summary: List the databases that were removed on a mount
      description: All methods of this path need the permission `databases` for all names.
      x-permissions: [databases]
      parameters:
        - $ref: "#/components/parameters/pretty"
      responses:
        "200":
          description: The databases in the trash.
          content:
            application/json:
              schema:
                type: object
                required: [databases]
                properties:
                  databases:
                    type: array
                    items:
                      type: object
                      required: [id, name, size, removed]
                      properties:
                        id: {type: integer, format: int64}
                        name: {type: string}
                        path: {type: string}
                        size: {type: integer, format: int64}
                        removed: {type: string, format: date-time}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}
    post:
      operationId: undeleteDatabase
      tags: [Databases]
      summary: Bring a database back from the trash
      x-permissions: [databases]
      parameters:
        - $ref: "#/components/parameters/timeout"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/TrashEntry"}
            example: {id: 12}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "409":
          description: A database with that name exists.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: dropFromTrash
      tags: [Databases]
      summary: Drop a database of the trash now
      x-permissions: [databases]
      parameters:
        - $ref: "#/components/parameters/timeout"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/TrashEntry"}
            example: {id: 12}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /leases:
    get:
      operationId: listLeases
      tags: [Programs]
      summary: List leases
      x-permissions: [any]
      parameters:
        - $ref: "#/components/parameters/pretty"
      responses:
        "200":
          description: The leases that the user may acquire or remove.
          content:
            application/json:
              schema:
                type: object
                required: [leases]
                properties:
                  leases: {type: array, items: {$ref: "#/components/schemas/Lease"}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /applications:
    get:
      operationId: listApplications
      tags: [Programs]
      summary: List applications and their hosts
      x-permissions: [any]
      description: A user with the permission `status` sees all applications. Other users see their own, and those whose lease they may list.
      parameters:
        - $ref: "#/components/parameters/pretty"
        - $ref: "#/components/parameters/timeout"
      responses:
        "200":
          description: The applications, by ascending name.
          content:
            application/json:
              schema:
                type: object
                required: [applications]
                properties:
                  applications: {type: array, items: {$ref: "#/components/schemas/Application"}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}
    post:
      operationId: reportHost
      tags: [Programs]
      summary: Report the state of a host
      x-permissions: [any]
      description: >-
        `rqlite mount` and `rqlite run --single` send this once a second. With `lease`, the user needs the permissions of that lease.
        Otherwise the user needs `pages` and `query` for `database`. Long texts are truncated, and unknown keys are ignored.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [id, state]
              properties:
                id: {type: string, pattern: "^[0-9a-f]{1,16}$", description: A random number other than 0, which identifies the process.}
                host: {type: string}
                state: {type: string, enum: [active, unconfirmed, standby, disconnected, stopped]}
                program: {type: string}
                lease: {$ref: "#/components/schemas/Name"}
                directory: {type: string, description: The absolute path of the mount. It is required without `lease`.}
                lag_ms: {type: integer, minimum: 0}
                commits: {type: integer, minimum: 0}
                refused: {type: integer, minimum: 0}
                conflicts: {type: integer, minimum: 0}
                database: {$ref: "#/components/schemas/Name", description: "That of the last refusal, or else one that the mount has opened."}
                refusal: {type: string}
                working:
                  description: The databases whose writing program has run since the last report.
                  type: array
                  maxItems: 16
                  items: {$ref: "#/components/schemas/Name"}
            example: {id: 5d1c, host: web-1 (pid 412), state: active, directory: /srv/app}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "413":
          description: The user has too many hosts.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503": {$ref: "#/components/responses/Unavailable"}

  /leases/{name}:
    post:
      operationId: updateLease
      tags: [Programs]
      summary: Acquire, renew or release a lease
      x-permissions: [pages, query, execute]
      description: The messages are defined in `include/internal/rq/wire/lease.h`.
      parameters:
        - $ref: "#/components/parameters/lease_name"
      requestBody: {$ref: "#/components/requestBodies/Message"}
      responses:
        "200": {$ref: "#/components/responses/Message"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "413":
          description: The cluster has reached its limit of leases.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: removeLease
      tags: [Programs]
      summary: Remove a lease
      x-permissions: [databases]
      description: The request also succeeds if the lease does not exist.
      parameters:
        - $ref: "#/components/parameters/lease_name"
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /:
    get:
      operationId: openWebSocket
      tags: [libSQL]
      summary: Open a WebSocket
      x-permissions: []
      security: []
      description: >-
        With `Upgrade: websocket`, this request opens a connection with the subprotocol `hrana1`, `hrana2` or `hrana3`.
        The client sends its token in the first message.
      parameters:
        - $ref: "#/components/parameters/database"
      responses:
        "101":
          description: The WebSocket is open.
        "302":
          description: The request is not a WebSocket handshake, and is redirected to the console.
        "400": {$ref: "#/components/responses/BadRequest"}
        "403":
          description: The request comes from a web page that `-http-allow-origin` does not allow.
          content:
            text/plain:
              schema: {type: string}
        "503": {$ref: "#/components/responses/Unavailable"}
    post:
      operationId: runStatements
      tags: [libSQL]
      summary: Run statements with plain JSON values
      x-permissions: [query]
      description: >-
        The statements run in order, up to the first error. They are one transaction only between `BEGIN` and `COMMIT`.
        Writes also need the permission `execute`.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/db_timeout"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [statements]
              properties:
                statements:
                  type: array
                  items:
                    type: [string, object]
                    required: [q]
                    additionalProperties: false
                    properties:
                      q: {type: string}
                      params: {type: [array, object, "null"]}
            example: {statements: [{q: "SELECT * FROM pet WHERE id = ?", params: [1]}]}
      responses:
        "200":
          description: For each statement, an object with `results` or with `error`; `null` after an error.
          content:
            application/json:
              schema: {type: array, items: {type: [object, "null"]}}
        "400": {$ref: "#/components/responses/HranaBadRequest"}
        "401": {$ref: "#/components/responses/HranaUnauthorized"}
        "404": {$ref: "#/components/responses/HranaNoDatabase"}
        "500":
          description: The request as a whole has failed.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/HranaError"}
        "503": {$ref: "#/components/responses/HranaUnavailable"}

  /v3/pipeline:
    post:
      operationId: runPipeline
      tags: [libSQL]
      summary: Run requests on a stream
      x-permissions: [query]
      description: >-
        A stream behaves like one SQLite connection. Reads are linearizable. Writes also need the permission `execute`.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/db_timeout"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/HranaPipeline"}
            example: {requests: [{type: execute, stmt: {sql: SELECT * FROM pet}}, {type: close}]}
      responses:
        "200":
          description: One result for each request.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/HranaPipelineResults"}
        "400": {$ref: "#/components/responses/HranaBadRequest"}
        "401": {$ref: "#/components/responses/HranaUnauthorized"}
        "404": {$ref: "#/components/responses/HranaNoDatabase"}
        "502": {$ref: "#/components/responses/HranaOutcomeUnknown"}
        "503": {$ref: "#/components/responses/HranaUnavailable"}

  /v2/pipeline:
    post:
      operationId: runPipelineV2
      tags: [libSQL]
      summary: Run requests on a stream, in version 2
      x-permissions: [query]
      description: This endpoint behaves like `/v3/pipeline`.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/db_timeout"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/HranaPipeline"}
            example: {requests: [{type: describe, sql: "SELECT * FROM pet WHERE id = ?"}, {type: close}]}
      responses:
        "200":
          description: One result for each request.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/HranaPipelineResults"}
        "400": {$ref: "#/components/responses/HranaBadRequest"}
        "401": {$ref: "#/components/responses/HranaUnauthorized"}
        "404": {$ref: "#/components/responses/HranaNoDatabase"}
        "502": {$ref: "#/components/responses/HranaOutcomeUnknown"}
        "503": {$ref: "#/components/responses/HranaUnavailable"}

  /v3/cursor:
    post:
      operationId: runCursor
      tags: [libSQL]
      summary: Run a batch and get one row per line
      x-permissions: [query]
      description: Writes also need the permission `execute`.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/db_timeout"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/HranaCursor"}
            example: {batch: {steps: [{stmt: {sql: SELECT * FROM pet}}]}}
      responses:
        "200":
          description: >-
            One JSON object per line, although the content type is `application/json`. The first line has `baton`. Each
            other line has the `type` `step_begin`, `row`, `step_end` or `step_error`. The last line has the `type`
            `replication_index`, or `error` if the batch as a whole has failed.
        "400": {$ref: "#/components/responses/HranaBadRequest"}
        "401": {$ref: "#/components/responses/HranaUnauthorized"}
        "404": {$ref: "#/components/responses/HranaNoDatabase"}
        "502": {$ref: "#/components/responses/HranaOutcomeUnknown"}
        "503": {$ref: "#/components/responses/HranaUnavailable"}

  /v1/execute:
    post:
      operationId: runStatementV1
      tags: [libSQL]
      summary: Run one statement on a new stream
      x-permissions: [query]
      description: Writes also need the permission `execute`.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/db_timeout"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/HranaV1Statement"}
            example: {stmt: {sql: "SELECT * FROM pet WHERE id = ?", args: [{type: integer, value: "1"}]}}
      responses:
        "200":
          description: The statement has succeeded.
          content:
            application/json:
              schema:
                type: object
                required: [result]
                properties:
                  result: {$ref: "#/components/schemas/HranaRows"}
        "400": {$ref: "#/components/responses/HranaBadRequest"}
        "401": {$ref: "#/components/responses/HranaUnauthorized"}
        "404": {$ref: "#/components/responses/HranaNoDatabase"}
        "500":
          description: The statement has failed while it ran, for example because of a constraint.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/HranaError"}
        "503": {$ref: "#/components/responses/HranaUnavailable"}

  /v1/batch:
    post:
      operationId: runBatchV1
      tags: [libSQL]
      summary: Run one batch on a new stream
      x-permissions: [query]
      description: Writes also need the permission `execute`.
      parameters:
        - $ref: "#/components/parameters/database"
        - $ref: "#/components/parameters/db_timeout"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/HranaV1Batch"}
            example: {batch: {steps: [{stmt: {sql: SELECT * FROM pet}}]}}
      responses:
        "200":
          description: The batch has run. Some of its steps may have failed.
          content:
            application/json:
              schema:
                type: object
                required: [result]
                properties:
                  result: {$ref: "#/components/schemas/HranaBatchResults"}
        "400": {$ref: "#/components/responses/HranaBadRequest"}
        "401": {$ref: "#/components/responses/HranaUnauthorized"}
        "404": {$ref: "#/components/responses/HranaNoDatabase"}
        "500":
          description: The batch as a whole has failed.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/HranaError"}
        "503": {$ref: "#/components/responses/HranaUnavailable"}

  /v1:
    get:
      operationId: supportsV1
      tags: [libSQL]
      summary: Check for version 1 of Hrana
      x-permissions: []
      security: []
      responses:
        "200":
          description: The version is supported.

  /v2:
    get:
      operationId: supportsV2
      tags: [libSQL]
      summary: Check for version 2 of Hrana
      x-permissions: []
      security: []
      responses:
        "200":
          description: The version is supported.

  /v3:
    get:
      operationId: supportsV3
      tags: [libSQL]
      summary: Check for version 3 of Hrana
      x-permissions: []
      security: []
      responses:
        "200":
          description: The version is supported.

  /version:
    get:
      operationId: getVersion
      tags: [libSQL]
      summary: Show the release
      x-permissions: []
      security: []
      responses:
        "200":
          description: The word `rqlited`, followed by the release.
          content:
            text/plain:
              schema: {type: string}

  /dump:
    get:
      operationId: dump
      tags: [libSQL]
      summary: Download the database as SQL text
      x-permissions: [backup]
      description: This endpoint behaves like `/db/backup?fmt=sql`.
      parameters:
        - $ref: "#/components/parameters/database"
      responses:
        "200":
          description: The dump.
          content:
            application/sql: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "500": {$ref: "#/components/responses/Failed"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /v1/namespaces/{name}/create:
    post:
      operationId: createNamespace
      tags: [libSQL]
      summary: Create a database
      x-permissions: [databases]
      description: As in sqld, the status is 400 if the name exists.
      parameters:
        - $ref: "#/components/parameters/name"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NamespaceSettings"}
            example: {max_db_size: 100MB}
      responses:
        "200":
          description: The database was created.
        "400": {$ref: "#/components/responses/HranaBadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/HranaUnavailable"}

  /v1/namespaces/{name}/config:
    post:
      operationId: configureNamespace
      tags: [libSQL]
      summary: Change the size limit of a database
      x-permissions: [databases]
      description: The user needs the permission for all names.
      parameters:
        - $ref: "#/components/parameters/name"
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NamespaceSettings"}
            example: {max_db_size: 1GiB}
      responses:
        "200":
          description: The limit was changed.
        "400": {$ref: "#/components/responses/HranaBadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/HranaUnavailable"}
    get:
      operationId: getNamespaceConfig
      tags: [libSQL]
      summary: Show the size limit of a database
      x-permissions: [databases]
      parameters:
        - $ref: "#/components/parameters/name"
      responses:
        "200":
          description: The configuration. The three booleans are always false.
          content:
            application/json:
              schema:
                type: object
                properties:
                  block_reads: {type: boolean}
                  block_writes: {type: boolean}
                  allow_attach: {type: boolean}
                  max_db_size:
                    description: The limit in bytes, followed by the unit `B`.
                    type: [string, "null"]
              example: {block_reads: false, block_writes: false, allow_attach: false, max_db_size: 1073741824 B}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /v1/namespaces/{name}/stats:
    get:
      operationId: getNamespaceStats
      tags: [libSQL]
      summary: Show the size of a database
      x-permissions: [databases]
      parameters:
        - $ref: "#/components/parameters/name"
      responses:
        "200":
          description: The size on this node.
          content:
            application/json:
              schema:
                type: object
                required: [storage_bytes_used]
                properties:
                  storage_bytes_used: {type: integer, format: int64}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /v1/namespaces/{name}/fork/{fork}:
    post:
      operationId: forkNamespace
      tags: [libSQL]
      summary: Fork a database
      x-permissions: [databases, backup, load]
      description: >-
        The fork gets the limits of its source. The user needs `databases` for both names, `backup` for the source and
        `load` for the fork.
      parameters:
        - $ref: "#/components/parameters/name"
        - name: fork
          in: path
          required: true
          description: The name of the new database.
          schema: {$ref: "#/components/schemas/Name"}
          example: trial
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NamespaceFork"}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/HranaBadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "409":
          description: A database with the new name exists.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "413":
          description: The content is larger than the limit.
          headers:
            X-Rqlite-Error: {$ref: "#/components/headers/Error"}
            X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
          content:
            text/plain:
              schema: {type: string}
        "500": {$ref: "#/components/responses/Failed"}
        "503": {$ref: "#/components/responses/HranaUnavailable"}

  /v1/namespaces/{name}:
    delete:
      operationId: dropNamespace
      tags: [libSQL]
      summary: Drop a database
      x-permissions: [databases]
      description: >-
        A drop never deletes backups. A body with `keep_backup` is therefore accepted only if the value is `true`.
      parameters:
        - $ref: "#/components/parameters/name"
      responses:
        "200":
          description: The database was dropped.
        "400": {$ref: "#/components/responses/HranaBadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "404": {$ref: "#/components/responses/NoDatabase"}
        "502": {$ref: "#/components/responses/OutcomeUnknown"}
        "503": {$ref: "#/components/responses/HranaUnavailable"}

components:
  securitySchemes:
    password:
      type: http
      scheme: basic
      description: A user from the credentials file of `-auth`. One with `tables` can only send SQL (docs/reference/security.md#permissions-for-tables).
    token:
      type: http
      scheme: bearer
      description: The token of a user, or a JSON Web Token that was signed with a key of `-auth-jwt-key-file`.

  parameters:
    dropped:
      name: dropped
      in: query
      description: The tables and columns that an online migration drops, such as `old_table,users.age`.
      schema: {type: string, maxLength: 4096}
    renamed:
      name: renamed
      in: query
      description: The tables and columns that an online migration renames, such as `users=people,users.name=full_name`.
      schema: {type: string, maxLength: 4096}
    migration_id:
      name: id
      in: query
      description: Fail with 404 unless the migration has this id.
      schema: {type: integer, format: int64, minimum: 0}
    rehearse:
      name: rehearse
      in: query
      description: End an online migration before its switch.
      schema: {$ref: "#/components/schemas/Flag"}
    database:
      name: X-Namespace
      in: header
      description: The database. Without it, the request uses the user's `default_database`, or else `default`.
      schema: {$ref: "#/components/schemas/Name"}
    name:
      name: name
      in: path
      required: true
      description: The name of the database.
      schema: {$ref: "#/components/schemas/Name"}
      example: shop
    lease_name:
      name: name
      in: path
      required: true
      description: The name of the lease. Permissions apply as they do to a database with this name.
      schema: {$ref: "#/components/schemas/Name"}
      example: billing
    transaction_id:
      name: id
      in: path
      required: true
      description: The ID of the transaction.
      schema: {type: string, pattern: "^[0-9a-z]+$"}
    listed_id:
      name: id
      in: path
      required: true
      description: The `id` of an entry in the list.
      schema: {type: string, pattern: "^[0-9a-f]{16}$"}
    q:
      name: q
      in: query
      description: The SQL text. Without it, `results` is empty.
      schema: {type: string, minLength: 1}
      example: SELECT * FROM pet WHERE id = 1
    transaction:
      name: transaction
      in: query
      description: Run all statements in one transaction (docs/reference/http-api.md#transactions-within-a-request).
      schema: {$ref: "#/components/schemas/Flag"}
    level:
      name: level
      in: query
      description: The consistency of a read, in any letter case (docs/reference/http-api.md#read-consistency).
      schema: {type: string, enum: [none, weak, linearizable, strong, auto], default: linearizable}
    catalog_level:
      name: level
      in: query
      description: With `none`, the node uses its own list of databases and needs no leader.
      schema: {type: string, enum: [none, linearizable], default: linearizable}
    freshness:
      name: freshness
      in: query
      description: >-
        With level `none`, fail if the node has had no contact with the leader for this long (docs/reference/http-api.md#freshness-freshness_strict).
      schema: {$ref: "#/components/schemas/Duration"}
    freshness_strict:
      name: freshness_strict
      in: query
      description: Also fail if the node applies entries later than `freshness` allows. It requires `freshness`.
      schema: {$ref: "#/components/schemas/Flag"}
    linearizable_timeout:
      name: linearizable_timeout
      in: query
      description: The longest wait of a linearizable read. The default is 10s; without `level`, it is `timeout` if that is given. `0` means 1s.
      schema: {$ref: "#/components/schemas/Duration"}
    last_insert_id:
      name: last_insert_id
      in: query
      description: The first value of `last_insert_rowid()`, from an earlier response (docs/reference/http-api.md#last_insert_id-and-rows_affected).
      allowEmptyValue: true
      schema: {type: integer, format: int64}
    rows_affected:
      name: rows_affected
      in: query
      description: The first value of `changes()`, from an earlier response (docs/reference/http-api.md#last_insert_id-and-rows_affected).
      allowEmptyValue: true
      schema: {type: integer, format: int64, minimum: 0}
    wait_index:
      name: wait_index
      in: query
      description: Read only after the node has applied this log index (docs/reference/http-api.md#freshness-freshness_strict).
      schema: {type: integer, format: int64, minimum: 0}
    idempotency_key:
      name: Idempotency-Key
      in: header
      description: >-
        A unique value that makes the request safe to repeat. The write is applied at most once (docs/reference/http-api.md#idempotency-keys).
      schema: {type: string, pattern: "^[!-~]+$", maxLength: 255}
    if_index:
      name: if_index
      in: query
      description: Write only if the database has not changed after this log index (docs/reference/http-api.md#conditional-writes).
      schema: {type: integer, format: int64, minimum: 0}
    if:
      name: if
      in: query
      description: Write only if this query returns a row. The value is JSON, in the form of one statement of the body.
      schema: {type: string}
    is:
      name: is
      in: query
      description: Write only if the query in `if` returns exactly these rows. The value is a JSON array of arrays.
      schema: {type: string}
    lease:
      name: X-Rqlite-Lease
      in: header
      description: Write only while the lease with this token is held (docs/reference/leases.md#fencing-tokens).
      schema: {type: string, pattern: "^[0-9a-f]+$", maxLength: 16}
    associative:
      name: associative
      in: query
      description: Return each row as an object (docs/reference/http-api.md#associative-form).
      schema: {$ref: "#/components/schemas/Flag"}
    blob_array:
      name: blob_array
      in: query
      description: Return BLOBs as arrays of bytes instead of base64.
      schema: {$ref: "#/components/schemas/Flag"}
    exact_blobs:
      name: exact_blobs
      in: query
      description: Encode every BLOB as a BLOB, even in a text column (docs/reference/http-api.md#values).
      schema: {$ref: "#/components/schemas/Flag"}
    exact_values:
      name: exact_values
      in: query
      description: Turn all conversions of values off, so that the JSON shows their storage class (docs/reference/http-api.md#exact_values).
      schema: {$ref: "#/components/schemas/Flag"}
    qualify_columns:
      name: qualify_columns
      in: query
      description: Put the name of the table before each column name (docs/reference/http-api.md#executing-statements).
      schema: {$ref: "#/components/schemas/Flag"}
    errors:
      name: errors
      in: query
      description: >-
        With `v1`, the result of a failed statement has only `error`, and with `v2` only `error_v2`. Otherwise it has
        both (docs/reference/http-api.md#error-texts-of-statements).
      schema: {type: string}
    raft_index:
      name: raft_index
      in: query
      description: Add `raft_index` to the response.
      schema: {$ref: "#/components/schemas/Flag"}
    timings:
      name: timings
      in: query
      description: Add `time` to the response and to each successful result.
      schema: {$ref: "#/components/schemas/Flag"}
    phases:
      name: phases
      in: query
      description: Add `phases` to the response, which shows where the time was spent.
      schema: {$ref: "#/components/schemas/Flag"}
    pretty:
      name: pretty
      in: query
      description: Indent the JSON.
      schema: {$ref: "#/components/schemas/Flag"}
    db_timeout:
      name: db_timeout
      in: query
      description: The limit on the total run time of the SQL (docs/reference/http-api.md#db_timeout).
      schema: {$ref: "#/components/schemas/Duration"}
    timeout:
      name: timeout
      in: query
      description: >-
        The limit on waiting for other nodes and for resources, normally 30s. It does not limit SQL (docs/reference/http-api.md#query-parameters).
      schema: {$ref: "#/components/schemas/Duration"}
    retries:
      name: retries
      in: query
      description: The number of additional attempts to contact another node (docs/reference/http-api.md#forwarding-and-redirection-to-the-leader).
      schema: {type: integer, format: int64}
    redirect:
      name: redirect
      in: query
      description: Respond with 301 instead of forwarding the request to the leader.
      schema: {$ref: "#/components/schemas/Flag"}
    path:
      name: path
      in: query
      description: The relative path at which mounts show the database, such as `cache/My.db`.
      schema: {type: string}
    no_integrity_check:
      name: no_integrity_check
      in: query
      description: Accept a file that fails SQLite's `integrity_check`.
      schema: {$ref: "#/components/schemas/Flag"}
    all_writers:
      name: all
      in: query
      description: >-
        Include every database for which the user has the permissions. This is the default if the request chooses no
        database.
      schema: {$ref: "#/components/schemas/Flag"}
    all_statements:
      name: all
      in: query
      description: >-
        Include all databases, with up to 512 statements from each member. The user needs `status` and `databases` in
        `perms`.
      schema: {$ref: "#/components/schemas/Flag"}
    local:
      name: local
      in: query
      description: Include only the receiving node.
      schema: {$ref: "#/components/schemas/Flag"}
    progress:
      name: progress
      in: query
      description: Add the log indexes, resource use and supported versions of each member.
      schema: {$ref: "#/components/schemas/Flag"}
      example: true
    probe_noleader:
      name: noleader
      in: query
      description: Check only that the process responds.
      schema: {$ref: "#/components/schemas/Flag"}
    reads:
      name: reads
      in: query
      description: Check only that the node can read its own copy of the data.
      schema: {$ref: "#/components/schemas/Flag"}
    sync:
      name: sync
      in: query
      description: Give the node until `timeout` to catch up, instead of one second.
      schema: {$ref: "#/components/schemas/Flag"}

  requestBodies:
    Statements:
      required: true
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Statements"}
          example: ["UPDATE pet SET kg = 21 WHERE id = 1", "SELECT sum(kg) FROM pet"]
    Content:
      required: true
      content:
        application/octet-stream:
          schema:
            description: A SQLite file or SQL text, which may be compressed with gzip.
            type: string
            format: binary
          example: CREATE TABLE pet2(id INTEGER PRIMARY KEY, name TEXT);
    Message:
      required: true
      content:
        application/octet-stream:
          schema:
            description: One binary message.
            type: string
            format: binary

  responses:
    Results:
      description: The request was processed. Check `error` at the top level and in each result.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Results"}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
        X-Rqlite-Served-By:
          description: The HTTP address of this node, or the Raft address of the leader if the request was forwarded.
          schema: {type: string}
        Idempotency-Replayed:
          description: Present if the response is the stored outcome of an earlier request with the same key.
          schema: {type: string}
    Done:
      description: The operation is complete. The body is `{}`.
      content:
        application/json:
          schema: {type: object}
    Message:
      description: The binary reply.
      content:
        application/octet-stream:
          schema: {type: string, format: binary}
    Redirect:
      description: The request has `redirect` and needs the leader.
      headers:
        Location:
          description: The URL of the same request on the leader.
          required: true
          schema: {type: string}
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    NotModified:
      description: The header `If-None-Match` has the current `ETag`.
    BadRequest:
      description: The request is invalid. The text gives the reason.
      content:
        text/plain:
          schema: {type: string}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    Unauthorized:
      description: The credentials are wrong, or the user lacks a permission. The body is usually empty.
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    NoDatabase:
      description: The database does not exist.
      content:
        text/plain:
          schema: {type: string}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    NoTransaction:
      description: >-
        The transaction has ended, or was begun with other credentials. A transaction also
        ends when its node restarts or is removed.
      content:
        text/plain:
          schema: {type: string}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    RolledBack:
      description: The transaction was rolled back, and nothing was changed. You can repeat it from the beginning.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Results"}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    ConditionNotMet:
      description: A condition is not met, or the lease has ended. This request has changed nothing.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Results"}
        text/plain: {}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    KeyReused:
      description: The idempotency key was used for a different request. Nothing was changed.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Results"}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    Failed:
      description: >-
        The operation has failed, or the request has `redirect` and no leader is known. The header `X-Rqlite-Outcome` says
        whether a write may have been applied.
      content:
        text/plain:
          schema: {type: string}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    OutcomeUnknown:
      description: The connection to another node or the leadership was lost. The request may have been executed.
      content:
        text/plain:
          schema: {type: string}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    ImportFailure:
      description: >-
        The request has failed. The status is 400 for an option, a line or a row that is refused, 404 for an unknown
        database or key, 409 if it was canceled or rolled back, 413 above a limit, 500 for a fault of the disk, and 503 if the
        cluster is not available or busy.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Import"}
        text/plain: {}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    Migration:
      description: The record of the migration.
      content:
        application/json:
          schema:
            type: object
            required: [migration]
            properties:
              migration: {$ref: "#/components/schemas/Migration"}
    MigrationRefused:
      description: The database has another migration, or this one has failed. The database is unchanged.
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
      content:
        text/plain:
          schema: {type: string}
    RecoveryRefused:
      description: Nothing was changed. The text has the facts, and says what to do.
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
      content:
        text/plain:
          schema: {type: string}
    Unavailable:
      description: There is no leader, or the node is starting, stopping or overloaded. Try again.
      content:
        text/plain:
          schema: {type: string}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    NoMember:
      description: No member has this ID.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/MembershipError"}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    MembershipFailed:
      description: The change is not possible, or its outcome is unknown. The text gives the reason.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/MembershipError"}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    MembershipUnavailable:
      description: There is no leader, or the nodes that the change needs do not reply. Try again.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/MembershipError"}
        text/plain:
          schema: {type: string}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    RolesNotSupported:
      description: The cluster version is below 3.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/MembershipError"}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    InvalidMember:
      description: The request is invalid. The text gives the reason.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/MembershipError"}
        text/plain:
          schema: {type: string}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    PagesFailure:
      description: >-
        The request has failed. The status is 400 for an invalid message, 404 for an unknown database, 409 for a
        conflict, 410 if the outcome of a commit is no longer known, 412 if the lease has ended, 423 if the writer is
        busy, 503 if the cluster is not available, and 507 if there is no space.
      content:
        application/octet-stream: {}
        text/plain: {}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    HranaBadRequest:
      description: The request is invalid, or its stream has expired.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/HranaError"}
        text/plain: {}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    HranaUnauthorized:
      description: The credentials are wrong, or the user lacks a permission.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/HranaError"}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    HranaNoDatabase:
      description: The database does not exist.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/HranaError"}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    HranaOutcomeUnknown:
      description: The connection to the node that has the stream was lost. The request may have been executed.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/HranaError"}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}
    HranaUnavailable:
      description: There is no leader, or the node is overloaded. Try again.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/HranaError"}
        text/plain: {}
      headers:
        X-Rqlite-Error: {$ref: "#/components/headers/Error"}
        X-Rqlite-Outcome: {$ref: "#/components/headers/Outcome"}

  headers:
    Error:
      description: Why the request has failed as a whole.
      schema: {$ref: "#/components/schemas/ErrorCode"}
    Outcome:
      description: What has become of the request that has failed.
      schema: {$ref: "#/components/schemas/Outcome"}

  schemas:
    ErrorCode:
      description: The value of the header `X-Rqlite-Error`. errors.md explains each code. Later releases may add codes.
      type: string
      enum: [
        NO_LEADER, NOT_LEADER, LEADERSHIP_LOST, NOT_READY, UNREACHABLE, REFUSED, RESET, CANCELED, BUSY, FULL,
        TOO_MANY_CONNECTIONS, WRONG_CLUSTER, TIMEOUT, STALE, NOMEM, NOSPC, IO, CORRUPT, NOT_RESTORED, INVALID,
        PROTOCOL, VERSION, NOT_SUPPORTED, DENIED, READ_ONLY, NOT_FOUND, NO_DATABASE, NO_TRANSACTION, EXISTS, SQL,
        TOO_BIG, CONDITION, ABORTED, FENCED, KEY_REUSED, KEY_LOST]
    Outcome:
      description: >-
        The value of the header `X-Rqlite-Outcome`. After `not-executed` and `rolled-back`, this attempt has changed
        nothing. After `executed`, only its results are missing.
      type: string
      enum: [not-executed, rolled-back, unknown, executed]
    Flag:
      description: A query parameter that is also on if it has no value.
      type: boolean
    Duration:
      description: One or more numbers, each with a unit, such as `1.5s` or `1m30s`.
      type: string
      pattern: '^[-+]?(0|(([0-9]+\.?[0-9]*|\.[0-9]+)(ns|us|µs|ms|s|m|h))+)$'
    Name:
      description: A name of lower-case letters, digits, `-` and `_`.
      type: string
      pattern: "^[a-z0-9_-]+$"
      maxLength: 63
    Moment:
      description: A log index, or a time with its zone such as `2026-03-01T12:00:00Z`.
      oneOf:
        - {type: integer, format: int64, minimum: 1}
        - {type: string, minLength: 1}

    Statements:
      description: The statements of a request. The array may be empty only with `queue` and `wait`.
      type: array
      items: {$ref: "#/components/schemas/Statement"}
      maxItems: 100000
    Statement:
      description: >-
        Either SQL text, or an array of SQL text followed by its parameters. An object in that array gives parameters by
        name (docs/reference/http-api.md#statement-request-bodies).
      oneOf:
        - type: string
        - type: array
          minItems: 1
          prefixItems: [{type: string}]
          items:
            oneOf:
              - $ref: "#/components/schemas/Value"
              - {type: object, additionalProperties: {$ref: "#/components/schemas/Value"}}
    Value:
      description: >-
        A SQL value. An array of bytes is a BLOB. See docs/reference/http-api.md#parameter-values for parameters and docs/reference/http-api.md#values
        for results.
      anyOf:
        - {type: integer, format: int64}
        - type: number
        - type: string
        - type: boolean
        - type: "null"
        - {type: array, items: {type: integer, minimum: 0, maximum: 255}}
    ResultValue:
      description: A SQL value. With `exact_values`, a TEXT that is not valid UTF-8 is an object with its bytes.
      anyOf:
        - $ref: "#/components/schemas/Value"
        - type: object
          required: [text]
          properties:
            text: {type: array, items: {type: integer, minimum: 0, maximum: 255}}
    Import:
      description: The result or the progress of an import. A request that is refused before it begins has only `error`.
      type: object
      properties:
        imported:
          description: The rows that are committed, including those of `after`.
          type: integer
        rows:
          description: After success, the rows of the file.
          type: integer
        header:
          description: After success, the line of the header, if the file has one.
          type: integer
        create:
          description: After success with `create`, the statement that creates the table.
          type: string
        columns:
          description: With `dry_run`, the columns that get values.
          type: array
          items: {type: string}
        sample:
          description: With `dry_run`, up to five rows. Long values are cut.
          type: array
          items: {type: array, items: {$ref: "#/components/schemas/Value"}}
        error:
          description: Why the import has failed. For a fault of the file, it names the line and the option that helps.
          type: string
        code: {$ref: "#/components/schemas/ErrorCode"}
        outcome: {$ref: "#/components/schemas/Outcome"}
        ignored:
          type: integer
          description: So many of the imported rows were ignored by a constraint or a trigger of the table.
        in_doubt:
          description: After a failure, so many further rows may have been committed.
          type: integer
        phase:
          description: In a line of progress, what the node does. `checking` counts bytes, and `inserting` counts rows.
          type: string
          enum: [checking, inserting]
        done:
          description: How far the phase has come.
          type: integer
        total:
          description: The value of `done` at the end of the phase.
          type: integer
    Results:
      type: object
      required: [results]
      properties:
        results:
          description: One entry for each statement, in order (docs/reference/http-api.md#response-documents).
          type: array
          items: {$ref: "#/components/schemas/Result"}
        error:
          description: Present if the request as a whole has failed (docs/reference/http-api.md#response-documents).
          type: string
        time:
          description: With `timings`, the seconds from the request to the response on the receiving node.
          type: number
        phases: {$ref: "#/components/schemas/Phases"}
        migration: {$ref: "#/components/schemas/Migration"}
        sequence_number:
          description: The number of a queued write.
          type: integer
          format: int64
        raft_index:
          description: With `raft_index`, the index of the log entry, if the request went through the log.
          type: integer
          format: int64
    Result:
      description: The result of one statement. A write that has nothing to report gives `{}`.
      type: object
      properties:
        last_insert_id:
          description: SQLite's `last_insert_rowid()` after a write that has changed rows. It is omitted if it is 0 or unknown (docs/reference/http-api.md#last_insert_id-and-rows_affected).
          type: integer
          format: int64
        rows_affected:
          description: SQLite's `changes()` after a write. It is omitted if it is 0.
          type: integer
          format: int64
        columns:
          description: The names of the columns.
          type: array
          items: {type: string}
        types:
          description: The types of the columns. With `associative`, an object that maps each name to its type.
          oneOf:
            - {type: array, items: {type: string}}
            - {type: object, additionalProperties: {type: string}}
        values:
          description: The rows. It is omitted if there are none.
          type: array
          items: {type: array, items: {$ref: "#/components/schemas/ResultValue"}}
        rows:
          description: With `associative`, the rows. It is `null` for a write.
          type: [array, "null"]
          items: {type: object, additionalProperties: {$ref: "#/components/schemas/ResultValue"}}
        error:
          description: Present if the statement has failed, unless `errors` is `v2`.
          type: string
        error_v2:
          description: Present if the statement has failed, unless `errors` is `v1`.
          type: object
          required: [message]
          properties:
            message: {type: string}
            sqlite:
              description: SQLite's result codes, if they are known.
              type: object
              required: [code, extended_code]
              properties:
                code: {type: integer}
                extended_code: {type: integer}
        time:
          description: With `timings`, the seconds that the statement took.
          type: number
    Phases:
      description: >-
        Durations in seconds. A request that goes through the log has the first four, and any other read has `wait` and
        `run`.
      type: object
      properties:
        queue:
          description: The time until the request was executed and proposed.
          type: number
        quorum:
          description: The time from the proposal to the commit.
          type: number
        sync:
          description: >-
            The part of `quorum` until the leader's own copy was durable. It is 0 if the other nodes were faster.
          type: number
        apply:
          description: The time from the commit until readers could see the changes.
          type: number
        wait:
          description: The time until the read began.
          type: number
        run:
          description: The execution time of the read.
          type: number
        forward:
          description: The time from forwarding the request to the leader's reply.
          type: number
        total:
          description: The time from the request to the response.
          type: number
    Rewrites:
      type: object
      required: [results]
      properties:
        results:
          type: array
          items:
            type: object
            properties:
              original: {type: string}
              rewritten:
                description: Always equal to `original`.
                type: string
        time:
          description: With `timings`, the duration of the request in seconds.
          type: number

    Database:
      type: object
      required: [name, id, size, limits]
      properties:
        name: {$ref: "#/components/schemas/Name"}
        id:
          description: An identifier that a rename does not change.
          type: integer
          format: int64
        altered_index:
          description: >-
            With `brief`, the log index at which the creation ended, or at which the name, path or limits last changed.
          type: integer
          format: int64
        path:
          description: The path at which mounts show the database.
          type: string
        size:
          description: The size on this node, in bytes.
          type: integer
          format: int64
        created: {type: [string, "null"], format: date-time}
        last_write:
          description: The time of the last write on this node.
          type: [string, "null"]
          format: date-time
        limits: {$ref: "#/components/schemas/Limits"}
        settings:
          description: The values that are in effect. It is omitted if the database cannot be read.
          $ref: "#/components/schemas/Settings"
        incomplete:
          description: Present while a fork or a load is still creating the database.
          type: boolean
        not_restored:
          description: Present if the database could not be restored from a backup.
          type: boolean
    Limits:
      description: In a request, `null` or 0 removes a limit.
      additionalProperties: false
      type: object
      properties:
        size:
          description: The largest size of the database in bytes.
          type: [integer, "null"]
          format: int64
          minimum: 0
          maximum: 9223372036854775807
        statement_timeout:
          description: The longest run time of the statements of one request, at least `1ms`.
          oneOf:
            - $ref: "#/components/schemas/Duration"
            - {type: integer, const: 0}
            - type: "null"
        transactions:
          description: The largest number of open transactions on one node.
          type: [integer, "null"]
          format: int64
          minimum: 0
          maximum: 9223372036854775807
        requests:
          description: The largest number of pending requests on one node.
          type: [integer, "null"]
          format: int64
          minimum: 0
          maximum: 9223372036854775807
    Settings:
      additionalProperties: false
      type: object
      properties:
        foreign_keys:
          description: Enforce foreign keys. `auto` follows the flag `-fk`.
          $ref: "#/components/schemas/Switch"
        real_digits:
          description: The number of digits of a real number that SQL converts to text.
          type: integer
          enum: [15, 17]
        maintenance:
          description: Allow automatic `ANALYZE` and `VACUUM`. `auto` allows them until a program commits pages.
          $ref: "#/components/schemas/Switch"
        concurrent_transactions:
          description: >-
            Make the modes `write` and `deferred` concurrent. `auto` follows the leader's flag `-tx-concurrent`.
          $ref: "#/components/schemas/Switch"
    Switch:
      oneOf:
        - type: boolean
        - {type: string, enum: [auto]}
    NewDatabase:
      additionalProperties: false
      type: object
      properties:
        limits: {$ref: "#/components/schemas/Limits"}
        settings: {$ref: "#/components/schemas/Settings"}
        from:
          description: The database to fork. The fork inherits the limits and settings that the request does not give.
          $ref: "#/components/schemas/Name"
        exact:
          description: With `from` and without `at`, keep the remains of deleted rows, as an online migration needs.
          type: boolean
        at:
          description: With `from`, fork this earlier state from the log archive.
          $ref: "#/components/schemas/Moment"
    DatabaseChange:
      additionalProperties: false
      type: object
      properties:
        name:
          description: The new name.
          $ref: "#/components/schemas/Name"
        limits: {$ref: "#/components/schemas/Limits"}
        settings: {$ref: "#/components/schemas/Settings"}
        trash:
          description: Move the database to the trash. The body must have no other field.
          type: boolean
          const: true
    Migration:
      description: migrations.md explains the fields.
      type: object
      required: [database, id, state, since]
      properties:
        database: {type: string}
        id: {type: integer, format: int64}
        state: {type: string, enum: [open, running, canceling, switched, canceled, failed, rehearsed]}
        since: {type: string, format: date-time}
        base: {type: string}
        fork: {type: string}
        phase: {type: string}
        done: {type: integer, format: int64}
        total: {type: integer, format: int64}
        rounds: {type: integer, format: int64}
        rows:
          type: object
          properties:
            inserted: {type: integer, format: int64}
            updated: {type: integer, format: int64}
            deleted: {type: integer, format: int64}
        error: {type: string}
    TrashEntry:
      additionalProperties: false
      type: object
      required: [id]
      properties:
        id: {type: integer, format: int64, minimum: 1}
        name:
          description: Only for `POST`. By default the database gets its former name.
          $ref: "#/components/schemas/Name"
    Restore:
      additionalProperties: false
      type: object
      properties:
        at:
          description: The moment to return to.
          $ref: "#/components/schemas/Moment"

    History:
      type: object
      required: [commands]
      properties:
        commands:
          type: array
          items:
            type: object
            properties:
              index:
                description: The index of the log entry.
                type: integer
                format: int64
              time: {type: string, format: date-time}
              user: {type: string}
              sql:
                description: The text without its parameters. A long text is shortened.
                type: string
        next:
          description: Present if older entries remain. Pass it as `before` to get the next page.
          type: integer
          format: int64
        first_index:
          description: On the last page, the oldest index that was searched.
          type: integer
          format: int64
        unreadable:
          description: The reason, if the keys of this node cannot open the older part of the archive.
          type: string
    Activity:
      description: What one node has recorded since its start. With `local`, this is the whole response.
      type: object
      required: [samples, events, jobs]
      properties:
        samples:
          description: Up to 720 samples of about 5 s each, the oldest first. Each array has one number for each sample.
          type: object
          properties:
            age_ms:
              description: The time since the end of the sample.
              type: array
              items: {type: integer, format: int64}
            duration_ms:
              description: Its length.
              type: array
              items: {type: integer, format: int64}
            writes:
              description: The write requests of the clients of this node.
              type: array
              items: {type: integer, format: int64}
            reads:
              description: Their read requests.
              type: array
              items: {type: integer, format: int64}
            failed:
              description: Their requests that failed because of the cluster, or in which a statement failed.
              type: array
              items: {type: integer, format: int64}
            write_p99_us:
              description: The time within which 99 % of those writes were answered; 0 without writes.
              type: array
              items: {type: integer, format: int64}
            read_p99_us:
              description: The same for the reads.
              type: array
              items: {type: integer, format: int64}
            cpu_ms:
              description: The CPU time of the process.
              type: array
              items: {type: integer, format: int64}
            memory_bytes:
              description: Its resident memory.
              type: array
              items: {type: integer, format: int64}
            log_bytes:
              description: The disk space of the Raft log.
              type: array
              items: {type: integer, format: int64}
        events:
          description: Up to 100 events, the oldest first.
          type: array
          items:
            type: object
            required: [age_ms, kind, severity, text, cause]
            properties:
              age_ms: {type: integer, format: int64}
              kind: {type: string, enum: [start, leader, member, version, condition]}
              severity: {type: string, enum: [info, warning, critical]}
              text: {type: string}
              cause:
                description: The cause of a condition that has begun, unless it can name a database.
                type: string
        jobs:
          description: What the node is doing now.
          type: array
          items: {type: string, enum: [snapshot, snapshot_send, snapshot_receive, repair, restore, backup, backup_verification]}
    Running:
      type: object
      required: [requests]
      properties:
        requests:
          description: The 100 oldest SQL requests that have no complete response yet.
          type: array
          items: {$ref: "#/components/schemas/RunningRequest"}
        transactions:
          description: Present if transactions of the chosen database are open.
          type: array
          items: {$ref: "#/components/schemas/OpenTransaction"}
    RunningRequest:
      type: object
      required: [id, age, sql, statements, state, can_end]
      properties:
        id:
          description: 16 hexadecimal digits, which are valid only on this node.
          type: string
        database:
          description: With `all`, its database, unless that is the chosen one.
          type: string
        age:
          description: The time since the request arrived on this node.
          $ref: "#/components/schemas/Duration"
        sql:
          description: The first 1,000 bytes of the first statement, without the values of parameters.
          type: string
        statements:
          description: The number of statements.
          type: integer
          format: int64
        state:
          description: >-
            `waiting`, `running`, `sending` (the client is receiving rows), `forwarded` (to the leader), `committing`
            (it is in the log), or `stopping` (it was canceled or has timed out, but is still computing).
          type: string
        can_end:
          description: Whether the request can be canceled now.
          type: boolean
        reason:
          description: Why a write waits, as in `/db/writers`.
          type: string
        blocker:
          description: The `id` in `/db/writers` of the work for which a write waits.
          type: string
    OpenTransaction:
      type: object
      required: [id]
      properties:
        id: {type: string}
        age: {$ref: "#/components/schemas/Duration"}
        idle:
          description: The time since its last request ended.
          $ref: "#/components/schemas/Duration"
        statements:
          description: The number of statements so far.
          type: integer
          format: int64
        last_statement: {type: string}
        mode:
          description: The mode. It changes to `concurrent` when the setting `concurrent_transactions` takes effect.
          type: string
        state:
          description: >-
            `new` (no statement yet), `reading` (from a snapshot), `waiting` (for the writer, or for its first
            statements there), `writing` (it holds the writer), `suspended` (it has given up the writer), `resuming`,
            `lost` (it cannot be resumed), or `committing`.
          type: string
        reason:
          description: >-
            `no_leader` while a request waits for an election.
          type: string
    Writers:
      type: object
      required: [holders, waiting]
      properties:
        node:
          description: The member that has made the lists.
          type: string
        leader:
          description: False if no leader has responded. The node then lists only its own waiting writes.
          type: boolean
        holders:
          description: >-
            The 100 oldest holders of a writer and loads, followed by the 100 oldest suspended concurrent transactions.
          type: array
          items: {$ref: "#/components/schemas/Writer"}
        waiting:
          description: The 100 oldest waiting writes.
          type: array
          items: {$ref: "#/components/schemas/Writer"}
        omitted:
          description: The number of entries that did not fit into the lists.
          type: integer
          format: int64
    Writer:
      description: A field is omitted if its value is not known.
      type: object
      properties:
        id:
          description: >-
            16 hexadecimal digits, which are valid until the leader changes. A waiting request of a listed transaction
            has the ID of that transaction.
          type: string
        kind:
          description: >-
            `transaction` (over HTTP, libSQL or a WebSocket), `program` (a transaction of a mount, librqlite or an
            embedded node), `write`, `load`, or `maintenance`.
          type: string
        state:
          description: >-
            Work that holds the writer is `idle`, `running` or `stopping`. Other work is `suspended`, `sending` (the
            file of a load), `waiting` or `committing`.
          type: string
        database: {type: string}
        user:
          description: The name of the user, or `(a token)`.
          type: string
        node:
          description: The member to which the client is connected.
          type: string
        client:
          description: The address of the client.
          type: string
        program:
          description: >-
            The first 55 bytes of the client's `User-Agent`. A mount reports the last program that asked it for a write
            lock.
          type: string
        age:
          description: The time since it got the writer or began to wait.
          $ref: "#/components/schemas/Duration"
        idle:
          description: The time since its last request ended.
          $ref: "#/components/schemas/Duration"
        last_statement:
          description: >-
            The first 199 bytes of its last statement, without the values of parameters. Programs send no SQL.
          type: string
        reason:
          description: >-
            Why it waits: `claim` (another concurrent transaction uses the same rows), `closed` (the database must be
            opened), `quorum`, `no_leader`, `leader` (it was forwarded), or a value of `store.write_delay` in `/status`.
          type: string
        blocker:
          description: The `id` of the holder for which it waits.
          type: string
        can_end:
          description: Whether it can be ended now.
          type: boolean
    StatementTotals:
      description: Times are in seconds.
      type: object
      properties:
        database: {type: string}
        id:
          description: A hash of the whole normalized text, which ignores letter case and white space.
          type: string
        sql:
          description: The first 4,096 bytes of the normalized text.
          type: string
        calls:
          description: The number of executions. Replays, and attempts that the node repeats, are not counted.
          type: integer
          format: int64
        errors:
          description: The number of executions that failed.
          type: integer
          format: int64
        conflicts:
          description: >-
            The number of transactions that ended because this statement had a different result in their replay.
          type: integer
          format: int64
        rows_returned: {type: integer, format: int64}
        rows_changed:
          description: It excludes changes by triggers, and includes changes that were rolled back later.
          type: integer
          format: int64
        scan_steps:
          description: The number of steps from one row to the next, in tables, indexes and sorts. A search for one key needs none.
          type: integer
          format: int64
        total_time:
          description: The time spent preparing and executing the statement, without replication.
          type: number
        p99_time:
          description: An estimate of the 99th percentile, which is at most 25% too high.
          type: number
        max_time: {type: number}
        wait_time:
          description: >-
            How long requests waited before their first statement: for the writer, a replay, a read connection or the
            consistency level.
          type: number
        lacks_index:
          description: Whether an index would probably help (docs/reference/monitoring.md#statements).
          type: boolean
    Unanswered:
      type: object
      required: [node, error]
      properties:
        node: {type: string}
        error: {type: string}
    Application:
      type: object
      required: [name, has_host, hosts]
      properties:
        name: {type: string, description: That of its lease, or else its directory.}
        has_host: {type: boolean}
        lease: {$ref: "#/components/schemas/Lease"}
        hosts:
          type: array
          items:
            type: object
            required: [host, state, reported_s]
            properties:
              host: {type: string}
              state: {type: string, enum: [active, unconfirmed, standby, disconnected, silent]}
              reported_s: {type: integer, description: The age of its last report in seconds.}
              user: {type: string}
              program: {type: string}
              directory: {type: string}
              lag_ms: {type: integer}
              commits: {type: integer}
              refused: {type: integer}
              conflicts: {type: integer}
              last_refusal:
                type: object
                properties:
                  database: {type: string}
                  reason: {type: string}
    Lease:
      type: object
      required: [name, holder, granted, index, expired]
      properties:
        name: {$ref: "#/components/schemas/Name"}
        holder:
          description: The host to which the lease was granted.
          type: string
        granted: {type: string, format: date-time}
        index:
          description: The log index of the grant.
          type: integer
          format: int64
        expired: {type: boolean}

    Member:
      description: The fields from `ready` to `cluster_version_max` need the flag `progress`.
      type: object
      required: [id, addr, version, voter, reachable, leader]
      properties:
        id: {type: string}
        api_addr:
          description: The URL of a reachable member. It is empty for an embedded node without `-http-addr`.
          type: string
        addr:
          description: The Raft address.
          type: string
        version:
          description: The release of rqlited. It is empty if the member is not reachable.
          type: string
        voter: {type: boolean}
        reachable: {type: boolean}
        leader: {type: boolean}
        time:
          description: The seconds that the member took to respond.
          type: number
        time_s:
          description: The same time as text.
          $ref: "#/components/schemas/Duration"
        ready:
          description: Whether its store is ready.
          type: boolean
        commit_index:
          description: The highest index that the member knows to be committed.
          type: integer
          format: int64
        applied_index:
          description: The highest index that its database contains.
          type: integer
          format: int64
        dir_size:
          description: The size of its data directory in bytes.
          type: integer
          format: int64
        memory:
          description: Its resident memory in bytes.
          type: integer
          format: int64
        last_contact_ms:
          description: >-
            The time since its last message from a leader. It is 0 on the leader, and omitted if there was no message.
          type: integer
          format: int64
        cluster_version_min:
          description: The lowest cluster version that it supports.
          type: integer
        cluster_version_max:
          description: The highest cluster version that it supports.
          type: integer
        behind:
          description: >-
            The number of committed entries that the member has lacked for more than a second, if there are any.
          type: integer
          format: int64
        behind_reason:
          description: Why it lacks them.
          type: string
        error:
          description: Why the member is not reachable.
          type: string
    ClusterVersion:
      type: object
      required: [version, available, nodes]
      properties:
        version:
          description: The current cluster version.
          type: integer
        pending:
          description: A higher version whose confirmation is in progress.
          type: integer
        available:
          description: The highest version that all members are known to support.
          type: integer
        nodes:
          type: array
          items:
            type: object
            required: [id, connected]
            properties:
              id: {type: string}
              connected:
                description: If it is false, `min` and `max` are omitted.
                type: boolean
              min:
                description: The lowest version that the member supports.
                type: integer
              max:
                description: The highest version that the member supports.
                type: integer
    Confirmation:
      additionalProperties: false
      type: object
      required: [version]
      properties:
        version:
          description: The new cluster version.
          type: integer
          minimum: 1
          maximum: 65535
    Successor:
      additionalProperties: false
      type: object
      properties:
        id:
          description: The ID of the voter that should become the leader.
          type: [string, "null"]
    MembershipError:
      type: object
      required: [error]
      properties:
        error: {type: string}
    MemberId:
      additionalProperties: false
      type: object
      required: [id]
      properties:
        id:
          description: The ID of the member.
          type: string
    Health:
      type: object
      required: [conditions, node, leader, checks]
      properties:
        conditions:
          description: Up to 128 current problems of the cluster, with the critical ones first.
          type: array
          items:
            type: object
            properties:
              name: {type: string}
              node:
                description: The member that has the problem. It is empty if no single member does.
                type: string
              severity: {type: string}
              cause: {type: string}
              remedy:
                description: What the operator should do.
                type: string
              effect:
                description: How the condition affects readiness.
                type: string
              age_s:
                description: The seconds since the condition began.
                type: integer
                format: int64
              reporter:
                description: The member that has measured it.
                type: string
        checklist:
          description: What the configuration of this node lacks for production.
          type: array
          items:
            type: object
            properties:
              name: {type: string}
              cause: {type: string}
              remedy:
                description: What the operator should do.
                type: string
        node:
          description: The ID of this node.
          type: string
        leader:
          description: The ID of the leader. It is empty if no leader is known.
          type: string
        checks:
          description: The text of `/readyz`.
          type: string

    Status:
      type: object
      properties:
        auto_backups:
          description: Present with `-auto-backup` (docs/reference/backups.md#reports).
          type: object
        build:
          type: object
          properties:
            release:
              description: The release of rqlited.
              type: string
            compatible_with:
              description: The version of rqlite whose API the node implements.
              type: string
            version:
              description: The version for clients of rqlite.
              type: string
            commit: {type: string}
            build_time: {type: string}
            compiler_toolchain: {type: string}
            compiler_command: {type: string}
        cdc:
          description: Present with `-cdc-config` (docs/reference/changes.md#the-webhook).
          type: object
        cluster:
          type: object
          properties:
            addr:
              description: The Raft address.
              type: string
            api_addr:
              description: The HTTP address.
              type: string
            https: {type: string, enum: ["true", "false"]}
        databases:
          description: Totals of the databases other than `default`, if there are any.
          type: object
          properties:
            count: {type: integer, format: int64}
            bytes: {type: integer, format: int64}
            open:
              description: How many databases are open now.
              type: integer
              format: int64
            opened:
              description: How often a database was opened.
              type: integer
              format: int64
            closed:
              description: How often a database was closed.
              type: integer
              format: int64
            saved_index: {type: integer, format: int64}
        disco:
          description: Present with `-disco-mode` (docs/reference/cluster.md#discovery).
          type: object
        extensions:
          type: object
          properties:
            dir: {type: string}
            names: {type: array, items: {type: string}}
            digest:
              description: Present if extensions are loaded.
              type: string
            other_digests:
              description: Present if other members have different extensions (docs/reference/daemon.md#extensions).
              type: object
        http: {$ref: "#/components/schemas/HttpStatus"}
        last_backup_time:
          description: The time of the last backup through this node.
          type: string
          format: date-time
        mux:
          description: For compatibility with rqlite.
          type: object
        network:
          type: object
          properties:
            interfaces:
              description: The `flags`, `hardware_address` and `addresses` of each interface when the node started.
              type: object
        node:
          type: object
          properties:
            start_time: {type: string, format: date-time}
            current_time: {type: string, format: date-time}
            uptime: {$ref: "#/components/schemas/Duration"}
        os:
          type: object
          properties:
            pid: {type: integer, format: int64}
            ppid: {type: integer, format: int64}
            page_size: {type: integer, format: int64}
            executable: {type: string}
            hostname: {type: string}
        otlp_metrics:
          description: Present with `-otlp-endpoint` (docs/reference/monitoring.md#opentelemetry).
          type: object
        runtime:
          description: For compatibility with rqlite.
          type: object
        store: {$ref: "#/components/schemas/StoreStatus"}
    HttpStatus:
      type: object
      properties:
        allow_origin:
          description: The value of `-http-allow-origin`, if it is set.
          type: string
        auth: {type: string, enum: [enabled, disabled]}
        bind_addr: {type: string}
        cluster:
          description: For compatibility with rqlite.
          type: object
        connections: {type: integer, format: int64}
        connections_max: {type: integer, format: int64}
        connections_refused:
          description: The number of refused connections since the start.
          type: integer
          format: int64
        connections_unused_closed:
          description: The number of unused connections that the node has closed since the start.
          type: integer
          format: int64
        idempotency_keys:
          description: Always true. It tells clients that the server supports these keys.
          type: boolean
        queue:
          type: object
          properties:
            _default:
              description: The write queue of the database `default`.
              type: object
              properties:
                batch_size: {type: integer, format: int64}
                max_size: {type: integer, format: int64}
                sequence_number:
                  description: The sequence number of the last finished batch.
                  type: integer
                  format: int64
                timeout: {$ref: "#/components/schemas/Duration"}
        tls:
          type: object
          properties:
            enabled: {type: string, enum: ["true", "false"]}
            ca_file: {type: string}
            cert_file: {type: string}
            key_file: {type: string}
            client_auth:
              description: >-
                `NoClientCert` or `RequireAndVerifyClientCert`.
              type: string
            next_protos: {type: array, items: {type: string}}
        transactions:
          description: Present if transactions are open.
          type: array
          items: {$ref: "#/components/schemas/OpenTransaction"}
    StoreStatus:
      description: The state of Raft and of the database `default`. Sizes are in bytes.
      type: object
      required: [open]
      properties:
        open:
          description: False while the node is starting. The other fields are then omitted.
          type: boolean
        ready:
          description: Whether the store passes its check in `/readyz` (docs/reference/monitoring.md#probes).
          type: boolean
        not_ready:
          description: The reason, if `ready` is false.
          type: string
        node_id: {type: string}
        addr: {type: string}
        dir: {type: string}
        dir_size: {type: integer, format: int64}
        dir_size_friendly: {type: string}
        cluster_id:
          description: The identity of the cluster, in hexadecimal.
          type: string
        cluster_version:
          type: object
          properties:
            version:
              description: The current cluster version.
              type: integer
            available:
              description: The highest version that all members are known to support.
              type: integer
            min:
              description: The lowest version that this node supports.
              type: integer
            max:
              description: The highest version that this node supports.
              type: integer
        memory:
          description: The memory of this node, in bytes. It is missing if the limit of the process is unknown.
          type: object
          properties:
            limit: {type: integer, format: int64}
            pages:
              description: What the database takes, if it is in memory.
              type: integer
              format: int64
            changed_pages:
              description: What the databases on disk take for pages that await a snapshot.
              type: integer
              format: int64
            work:
              description: What requests and the caches of connections take.
              type: integer
              format: int64
            page_cache:
              description: The cache of pages from disk. Its size and limit are in bytes; the other values count pages.
              type: object
              additionalProperties: {type: integer, format: int64}
            plan:
              description: The upper limit of each use of the memory. The names can change between releases.
              type: object
              additionalProperties: {type: integer, format: int64}
        store_id:
          description: The identity of this data directory, in hexadecimal.
          type: string
        conflict:
          description: >-
            Present if other nodes contradict the membership or the log of this node. It gives the reason and the next
            step (docs/reference/cluster.md#conflicts-of-membership).
          type: string
        clock_differences:
          description: For each member whose clock differs by more than 1 s, the duration by which that clock is ahead.
          type: object
        behind:
          description: On the leader, the members that lack entries.
          type: array
          items:
            type: object
            properties:
              id: {type: string}
              entries: {type: integer, format: int64}
              reason: {type: string}
        leader:
          description: Both fields are empty if no leader is known.
          type: object
          properties:
            addr: {type: string}
            node_id: {type: string}
        nodes:
          description: The members, ordered by ID.
          type: array
          items:
            type: object
            properties:
              id: {type: string}
              addr: {type: string}
              suffrage:
                description: >-
                  `voter` or `nonvoter`.
                type: string
        raft: {$ref: "#/components/schemas/RaftStatus"}
        fsm_index: {type: integer, format: int64}
        fsm_term: {type: integer, format: int64}
        db_applied_index: {type: integer, format: int64}
        strong_read_term: {type: integer, format: int64}
        fsm_update_time:
          description: When this node last applied an entry. The year 1 means never.
          type: string
          format: date-time
        leader_appended_at_time:
          description: When the leader wrote that entry. The year 1 means never.
          type: string
          format: date-time
        apply_timeout: {$ref: "#/components/schemas/Duration"}
        commit_timeout: {$ref: "#/components/schemas/Duration"}
        election_timeout: {$ref: "#/components/schemas/Duration"}
        heartbeat_timeout: {$ref: "#/components/schemas/Duration"}
        leader_lease_timeout: {$ref: "#/components/schemas/Duration"}
        reap_timeout: {$ref: "#/components/schemas/Duration"}
        reap_read_only_timeout: {$ref: "#/components/schemas/Duration"}
        snapshot_interval: {$ref: "#/components/schemas/Duration"}
        snapshot_threshold: {type: integer, format: int64}
        trailing_logs: {type: integer, format: int64}
        snapshot_store:
          type: object
          properties:
            dir: {type: string}
            dir_size: {type: integer, format: int64}
            snapshots:
              description: Empty, or one name of the form `TERM-INDEX`.
              type: array
              items: {type: string}
        snapshot_step:
          description: The step that a snapshot has reached (docs/internals/storage.md).
          type: string
        database_access:
          description: The state of access to the database (docs/internals/storage.md).
          type: string
        checksum:
          description: A checksum of all pages and idempotency keys. All nodes have the same value at the same index.
          type: object
          properties:
            index: {type: integer, format: int64}
            value: {type: string}
        snapshot:
          type: object
          properties:
            state:
              description: >-
                `whole` or `damaged`.
              type: string
            trouble:
              description: Present if there is a problem.
              type: string
            serving: {type: boolean}
            repaired_pages: {type: integer, format: int64, description: Pages that were fetched singly.}
            repair:
              description: Counters of repairs.
              type: object
            scrub:
              description: Counters of the background check of stored pages.
              type: object
            transfers:
              description: Counters of snapshots that were sent and received.
              type: object
        pending_reads: {type: integer, format: int64}
        pending_writes: {type: integer, format: int64}
        write_delay:
          description: On the leader, the reason why writes wait, or `none` (docs/reference/monitoring.md).
          type: string
        writers_waiting:
          description: On the leader, the number of writes and transactions that wait for the writer of any database.
          type: integer
          format: int64
        auto_vacuum:
          description: Present with `-auto-vacuum-int`.
          type: object
          properties:
            last_vacuum: {type: string, format: date-time}
            next_vacuum_after: {type: string, format: date-time}
        disk:
          description: The disk space as of the last write.
          type: object
          properties:
            free: {type: integer, format: int64}
            reserve: {type: integer, format: int64}
            low:
              description: Whether writes are refused for lack of space.
              type: boolean
            usage:
              description: The bytes that each kind of file uses (docs/reference/monitoring.md).
              type: object
        db_conf:
          type: object
          properties:
            fk_constraints: {type: boolean}
            memory: {type: boolean}
        sqlite3: {$ref: "#/components/schemas/SqliteStatus"}
        cdc:
          description: For compatibility with rqlite.
          type: object
        observer:
          description: For compatibility with rqlite.
          type: object
        request_marshaler:
          description: For compatibility with rqlite.
          type: object
        snapshot_cas:
          description: For compatibility with rqlite.
          type: object
        no_freelist_sync:
          description: For compatibility with rqlite.
          type: boolean
    RaftStatus:
      type: object
      properties:
        state: {type: string, enum: [Leader, Follower, Candidate, Shutdown]}
        voter: {type: boolean}
        term: {type: integer, format: int64}
        commit_index: {type: integer, format: int64}
        applied_index: {type: integer, format: int64}
        fsm_pending:
          description: The number of committed entries that are not applied yet.
          type: integer
          format: int64
        last_log_index: {type: integer, format: int64}
        last_log_term: {type: integer, format: int64}
        last_snapshot_index: {type: integer, format: int64}
        last_snapshot_term: {type: integer, format: int64}
        log_first_index: {type: integer, format: int64}
        log_size: {type: integer, format: int64}
        log_size_friendly: {type: string}
        log_syncs: {type: integer, format: int64}
        num_peers:
          description: The number of other voters.
          type: integer
          format: int64
        latest_configuration: {type: string}
        latest_configuration_index: {type: integer, format: int64}
        last_contact:
          description: The duration since the last message from a leader, or `never`. It is 0 on the leader.
          type: [string, integer]
        protocol_version: {type: integer, format: int64}
        protocol_version_min: {type: integer, format: int64}
        protocol_version_max: {type: integer, format: int64}
        snapshot_version_min: {type: integer, format: int64}
        snapshot_version_max: {type: integer, format: int64}
        config:
          description: >-
            The settings of Raft under rqlite's names, such as `HeartbeatTimeout`. Durations are in nanoseconds.
          type: object
        bolt:
          description: For compatibility with rqlite.
          type: object
        transport:
          description: For compatibility with rqlite.
          type: object
    SqliteStatus:
      type: object
      properties:
        version: {type: string}
        other_versions:
          description: The version of each member that has a different SQLite.
          type: object
        path:
          description: The database file, or `:memory:` without `-on-disk`.
          type: string
        size: {type: integer, format: int64}
        db_size: {type: integer, format: int64}
        wal_size: {type: integer, format: int64}
        db_size_friendly: {type: string}
        last_modified: {type: string, format: date-time}
        compile_options: {type: array, items: {type: string}}
        extensions: {type: array, items: {type: string}}
        ro_dsn: {type: string}
        rw_dsn: {type: string}
        statements_cached: {type: integer, format: int64}
        statements_prepared: {type: integer, format: int64}
        pragmas:
          description: >-
            `busy_timeout`, `foreign_keys`, `journal_mode`, `synchronous` and `wal_autocheckpoint` as texts, for the
            readers (`ro`) and the writer (`rw`).
          type: object
        mem_stats:
          type: object
          properties:
            cache_size: {type: integer, format: int64}
            freelist_count: {type: integer, format: int64}
            hard_heap_limit: {type: integer, format: int64}
            max_page_count: {type: integer, format: int64}
            page_count: {type: integer, format: int64}
            page_size: {type: integer, format: int64}
            soft_heap_limit: {type: integer, format: int64}
        conn_pool_stats:
          description: For compatibility with rqlite.
          type: object
        transaction:
          description: For compatibility with rqlite.
          type: object

    HranaPipeline:
      type: object
      required: [requests]
      properties:
        baton:
          description: The baton of the previous response. Without it, the request opens a new stream.
          type: [string, "null"]
        requests: {type: array, items: {$ref: "#/components/schemas/HranaRequest"}}
    HranaRequest:
      type: object
      required: [type]
      properties:
        type: {type: string, enum: [execute, batch, sequence, describe, store_sql, close_sql, get_autocommit, close]}
        stmt:
          description: Required for `execute`.
          $ref: "#/components/schemas/HranaStatement"
        batch:
          description: Required for `batch`.
          $ref: "#/components/schemas/HranaBatch"
        sql:
          description: The text for `sequence`, `describe` and `store_sql`.
          type: [string, "null"]
        sql_id:
          description: >-
            The number of a stored text. It is required for `store_sql` and `close_sql`, and otherwise replaces `sql`.
          type: [integer, "null"]
          minimum: -2147483648
          maximum: 2147483647
    HranaCursor:
      type: object
      required: [batch]
      properties:
        baton: {type: [string, "null"]}
        batch: {$ref: "#/components/schemas/HranaBatch"}
    HranaV1Statement:
      type: object
      required: [stmt]
      properties:
        stmt: {$ref: "#/components/schemas/HranaStatement"}
    HranaV1Batch:
      type: object
      required: [batch]
      properties:
        batch: {$ref: "#/components/schemas/HranaBatch"}
    HranaStatement:
      description: A statement has either `sql` or `sql_id`.
      type: object
      properties:
        sql: {type: [string, "null"]}
        sql_id:
          description: The number of a text that `store_sql` has stored.
          type: [integer, "null"]
          minimum: -2147483648
          maximum: 2147483647
        args: {type: array, items: {$ref: "#/components/schemas/HranaValue"}}
        named_args:
          type: array
          items:
            type: object
            required: [name, value]
            properties:
              name: {type: string, minLength: 1}
              value: {$ref: "#/components/schemas/HranaValue"}
        want_rows:
          description: If it is false, the result has no rows.
          type: [boolean, "null"]
    HranaBatch:
      type: object
      required: [steps]
      properties:
        steps:
          type: array
          items:
            type: object
            required: [stmt]
            properties:
              condition:
                description: The step runs only if this condition is true.
                oneOf: [{$ref: "#/components/schemas/HranaCondition"}, {type: "null"}]
              stmt: {$ref: "#/components/schemas/HranaStatement"}
    HranaCondition:
      type: object
      required: [type]
      properties:
        type: {type: string, enum: [ok, error, not, and, or, is_autocommit]}
        step:
          description: For `ok` and `error`, the number of an earlier step, counted from 0.
          type: integer
          minimum: 0
        cond:
          description: The operand of `not`.
          $ref: "#/components/schemas/HranaCondition"
        conds:
          description: The operands of `and` and `or`.
          type: array
          items: {$ref: "#/components/schemas/HranaCondition"}
    HranaValue:
      type: object
      required: [type]
      properties:
        type: {type: string, enum: ["null", integer, float, text, blob]}
        value:
          description: A string for `text` and `integer`, and a number for `float`.
          type: [string, number, "null"]
        base64:
          description: The bytes of a `blob`.
          type: string
    HranaPipelineResults:
      type: object
      required: [baton, results]
      properties:
        baton:
          description: Send it with the next request, to any node. It is `null` if the stream is closed.
          type: [string, "null"]
        base_url:
          description: Always `null`.
          type: [string, "null"]
        results:
          type: array
          items:
            type: object
            required: [type]
            properties:
              type: {type: string, enum: [ok, error]}
              response: {$ref: "#/components/schemas/HranaResponse"}
              error: {$ref: "#/components/schemas/HranaError"}
    HranaResponse:
      type: object
      required: [type]
      properties:
        type:
          description: The type of the request.
          type: string
        result:
          description: The result of `execute`, `batch` or `describe`.
          oneOf:
            - $ref: "#/components/schemas/HranaRows"
            - $ref: "#/components/schemas/HranaBatchResults"
            - $ref: "#/components/schemas/HranaDescription"
        is_autocommit:
          description: The result of `get_autocommit`.
          type: boolean
    HranaRows:
      type: object
      required: [cols, rows, affected_row_count]
      properties:
        cols: {type: array, items: {$ref: "#/components/schemas/HranaColumn"}}
        rows: {type: array, items: {type: array, items: {$ref: "#/components/schemas/HranaValue"}}}
        affected_row_count: {type: integer, format: int64}
        last_insert_rowid: {type: [string, "null"]}
    HranaBatchResults:
      description: Both arrays have one element for each step. A skipped step is `null` in both.
      type: object
      required: [step_results, step_errors]
      properties:
        step_results: {type: array, items: {oneOf: [{$ref: "#/components/schemas/HranaRows"}, {type: "null"}]}}
        step_errors: {type: array, items: {oneOf: [{$ref: "#/components/schemas/HranaError"}, {type: "null"}]}}
    HranaDescription:
      type: object
      required: [params, cols]
      properties:
        params:
          type: array
          items:
            type: object
            properties:
              name: {type: [string, "null"]}
        cols: {type: array, items: {$ref: "#/components/schemas/HranaColumn"}}
        is_explain: {type: boolean}
        is_readonly: {type: boolean}
    HranaColumn:
      type: object
      properties:
        name: {type: [string, "null"]}
        decltype: {type: [string, "null"]}
    HranaError:
      type: object
      properties:
        message: {type: string}
        code:
          description: A name for the error, such as `SQLITE_CONSTRAINT` or `STREAM_EXPIRED`.
          type: string
        extended_code:
          description: SQLite's extended result code, such as `SQLITE_CONSTRAINT_UNIQUE`.
          type: string
        error:
          description: The message, in a response with an error status.
          type: string
    NamespaceSettings:
      description: The other fields of sqld are tolerated only with the value `null` or `false`.
      additionalProperties: false
      type: object
      properties:
        max_db_size:
          description: The size limit in bytes, or with a unit as in `100MB`.
          type: [string, number, "null"]
        durability_mode:
          description: It has no effect, because every write is synced.
          type: string
          enum: ["off", relaxed, strong, extra]
    NamespaceFork:
      additionalProperties: false
      type: object
      properties:
        timestamp:
          description: Fork the state at this time in UTC, from the log archive.
          type: [string, "null"]
          minLength: 1
