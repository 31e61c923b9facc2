# rqlited in a container: built in one image, run in another.
#
#   docker build -f tools/deploy/Dockerfile -t rqlited .
#   docker run -p 4001:4001 -p 4002:4002 rqlited
#
# In a linked worktree, add --build-arg RQ_COMMIT=$(git rev-parse HEAD): its repository is not part of the context.
FROM debian:12 AS build
ARG RQ_COMMIT
WORKDIR /src
COPY . .
RUN tools/prepare \
    && if [ -d .git ]; then mkdir -p .git/objects .git/refs; fi \
    && cmake --preset release >/dev/null && cmake --build --preset release --target rqlited

# libcurl verifies HTTPS servers, such as object stores, with ca-certificates.
FROM debian:12-slim
RUN apt-get update -q && apt-get install -qy --no-install-recommends \
        ca-certificates libarchive13 libc-ares2 libcjson1 libcrypt1 libcurl4 libexpat1 libpcre2-8-0 libssl3 liburing2 libuv1 libzstd1 zlib1g \
    && rm -rf /var/lib/apt/lists/*
RUN groupadd -g 1000 rqlite && useradd -u 1000 -g 1000 -M -d /rqlite rqlite \
    && mkdir -p /rqlite/file && chown -R rqlite:rqlite /rqlite
COPY --from=build /src/build/release/rqlited /bin/rqlited
COPY tools/deploy/entrypoint /bin/entrypoint
VOLUME /rqlite/file
EXPOSE 4001 4002
USER rqlite
ENTRYPOINT ["/bin/entrypoint"]
CMD ["run"]
