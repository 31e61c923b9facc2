# Programs that measure; none is a test.
add_executable(lane_latency lane_latency.c)
target_link_libraries(lane_latency PRIVATE rq_env_uv)

add_executable(limit_probe limit_probe.c)
target_link_libraries(limit_probe PRIVATE rq_flags PkgConfig::UV rq_sqlite)

add_executable(delay_relay delay_relay.c)
target_link_libraries(delay_relay PRIVATE rq_flags Threads::Threads)

find_library(HTTP_PARSER_LIBRARY http_parser)
if(HTTP_PARSER_LIBRARY)
  add_executable(read_probe read_probe.c)
  target_link_libraries(read_probe PRIVATE rq_flags PkgConfig::UV rq_sqlite ${HTTP_PARSER_LIBRARY})
endif()

add_executable(point_load point_load.c)
target_link_libraries(point_load PRIVATE rq_flags)

add_executable(insert_probe insert_probe.c)
target_link_libraries(insert_probe PRIVATE rq_flags rq_sqlite)
