# Writes the files FILES as the C array sim_exchange_files to OUTPUT, so that rqsim needs no source tree.
set(rows "")
foreach(file ${FILES})
  file(READ ${file} hex HEX)
  string(REGEX REPLACE "(..)" "0x\\1," bytes ${hex})
  file(RELATIVE_PATH path ${CMAKE_CURRENT_LIST_DIR}/../.. ${file})
  string(APPEND rows "{\"${path}\", (const unsigned char[]){\n${bytes}0}},\n")
endforeach()
file(WRITE ${OUTPUT} "#include \"sim_exchange.h\"\nconst struct sim_exchange_file sim_exchange_files[] = {\n${rows}{0}};\n")
