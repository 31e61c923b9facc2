# rqlited in a container: built in one image, run in another.
#
#   docker build -f tools/deploy/Dockerfile -t rqlited .
#   docker run -p 4001:4001 -p 4002:4002 rqlited
FROM debian:12 AS build
WORKDIR /src
COPY . .
RUN tools/prepare \
    && cmake --preset release >/dev/null && cmake --build --preset release --target rqlited \
    && mkdir -p /out/lib && cp build/release/rqlited /out/ \
    && cp -L "$(cc -print-file-name=libcurl.so.4)" /out/lib/ \
    && ldd /out/rqlited /out/lib/libcurl.so.4 | awk '$3 ~ /^\// {print $3}' | grep -Ev '/(libc|libm|ld-linux[^/]*)\.so' | xargs -I{} cp -L {} /out/lib/

FROM debian:12-slim
RUN groupadd -g 1000 rqlite && useradd -u 1000 -g 1000 -M -d /rqlite rqlite \
    && mkdir -p /rqlite/file && chown -R rqlite:rqlite /rqlite
COPY --from=build /out/lib/ /usr/local/lib/
COPY --from=build /out/rqlited /bin/rqlited
COPY tools/deploy/entrypoint /bin/entrypoint
RUN ldconfig
VOLUME /rqlite/file
EXPOSE 4001 4002
USER rqlite
ENTRYPOINT ["/bin/entrypoint"]
CMD ["run"]
