cmake_minimum_required(VERSION 3.16)
project(app C)
find_package(rqlite 1.1 REQUIRED)

add_executable(cmake-shared app.c)
target_link_libraries(cmake-shared rqlite::node rqlite::rqlite sqlite3)
add_executable(cmake-static app.c)
target_link_libraries(cmake-static rqlite::node_static sqlite3)
