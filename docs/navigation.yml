# The navigation of the documentation site, in the form of MkDocs. Every page must be listed here.
# A page without a title is listed under its first heading.
nav:
  - Home: README.md

  - Tutorial:
      - tutorial/README.md
      - tutorial/cluster.md
      - tutorial/failover.md
      - tutorial/application.md
      - tutorial/backup.md

  - Guides for developers:
      - use/choose.md

      - Build an application:
          - use/app-cluster.md
          - use/drizzle.md
          - use/prisma.md
          - use/sqlalchemy.md
          - use/django.md
          - use/go.md
          - use/java.md

      - HTTP and SQL:
          - use/api.md
          - use/sql.md
          - use/transactions.md
          - use/concurrent-transactions.md
          - use/repeating-transactions.md
          - use/changes.md
          - use/databases.md
          - use/migrations.md
          - use/online-migrations.md
          - use/purge.md

      - Existing applications:
          - use/libsql.md
          - use/programs.md
          - use/mount.md
          - use/mount-service.md
          - use/single.md
          - use/workflows.md
          - use/library.md
          - use/from-rqlite.md
          - use/from-postgresql.md

      - Tools:
          - use/shell.md
          - use/import.md
          - use/analysis.md
          - use/console.md
          - use/rqbench.md

  - Guides for operators:
      - Install:
          - use/install.md
          - use/build.md

          - use/deploy/README.md
          - use/deploy/systemd.md
          - use/deploy/container.md
          - use/deploy/kubernetes.md
          - use/deploy/helm.md

      - Set up:
          - use/production.md
          - use/clustering.md
          - use/security.md
          - use/discovery.md
          - use/balancer.md
          - use/monitoring.md
          - use/disk-encryption.md
          - use/extensions.md

      - Back up and recover:
          - use/backups.md
          - use/backup-tools.md
          - use/object-lock.md
          - use/manual-backup.md
          - use/disaster.md
          - use/dropped-table.md
          - use/dropped-table-node.md
          - use/wrong-update.md
          - use/dropped-database.md
          - use/lost-quorum.md
          - use/restore-cluster.md
          - use/data-directory.md

      - Maintain:
          - use/operations.md
          - use/upgrade.md
          - use/old-data.md
          - use/members.md
          - use/replace-node.md
          - use/leader.md
          - use/rotation.md

      - Solve problems:
          - use/health.md
          - use/slow-requests.md
          - use/full-disk.md
          - use/troubleshooting.md

  - Reference:
      - glossary.md
      - reference/known-limits.md

      - performance.md

      - For developers:
          - reference/endpoints.md # generated from reference/openapi.yaml
          - reference/http-api.md
          - reference/errors.md

          - reference/sql.md
          - reference/transactions.md
          - reference/databases.md
          - reference/migrations.md
          - reference/changes.md
          - reference/libsql.md
          - reference/programs.md
          - reference/mount.md
          - reference/leases.md
          - reference/library.md
          - reference/clients.md
          - reference/from-rqlite.md
          - reference/from-postgresql.md
          - reference/import.md
          - reference/console.md
          - reference/shell-and-tools.md

      - For operators:
          - reference/daemon.md
          - reference/configuration.md
          - reference/permissions.md
          - reference/operations.md
          - reference/backup-costs.md
          - reference/cluster-folder.md
          - reference/offline-tools.md
          - reference/monitoring.md
          - reference/resources.md
          - reference/versions.md

  - Internals:
      - internals/maintaining.md
      - architecture.md

      - Design:
          - internals/replication.md
          - internals/identity.md
          - internals/storage.md
          - internals/formats.md

          - internals/databases.md
          - internals/mount.md
          - internals/library.md
          - internals/clocks.md
          - internals/sqlite-assumptions.md

      - Tests:
          - internals/testing.md
          - internals/simulator.md
          - reference/simulation.md
          - internals/defects.md
