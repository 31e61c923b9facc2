/* api_licenses.c — GET /licenses: the licence of this program and those of the libraries that it is
 * linked with, each with a heading and a separator line. The versions are those of the build. */
#include "api_int.h"

#include <stdio.h>

/* CMakeLists.txt defines the macros RQ_…_VERSION. */

#define MIT_TERMS                                                                                  \
    "Permission is hereby granted, free of charge, to any person obtaining a copy of this\n"       \
    "software and associated documentation files (the \"Software\"), to deal in the Software\n"    \
    "without restriction, including without limitation the rights to use, copy, modify, merge,\n"  \
    "publish, distribute, sublicense, and/or sell copies of the Software, and to permit persons\n" \
    "to whom the Software is furnished to do so, subject to the following conditions:\n"           \
    "\n"                                                                                           \
    "The above copyright notice and this permission notice shall be included in all copies or\n"   \
    "substantial portions of the Software.\n"                                                      \
    "\n"                                                                                           \
    "THE SOFTWARE IS PROVIDED \"AS IS\", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR IMPLIED,\n"      \
    "INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY, FITNESS FOR A PARTICULAR\n"   \
    "PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE AUTHORS OR COPYRIGHT HOLDERS BE LIABLE\n"  \
    "FOR ANY CLAIM, DAMAGES OR OTHER LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR\n"       \
    "OTHERWISE, ARISING FROM, OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER\n"     \
    "DEALINGS IN THE SOFTWARE.\n"

/* Each linked library needs an element: tests/integration/daemon/test_diagnostics.py compares
 * the table with the libraries that the program loads. version NULL: determined at run time. */
struct notice {
    const char *name, *version, *licence, *home, *text;
};

static const struct notice notices[] = {
    {"rqlited", NULL, "MIT", NULL, "Copyright (c) 2026 The rqlited authors\n\n" MIT_TERMS},
    {"SQLite", NULL, "public domain", "https://sqlite.org/copyright.html",
     "The author disclaims copyright to this source code. In place of a legal notice, here is a\n"
     "blessing:\n"
     "\n"
     "    May you do good and not evil.\n"
     "    May you find forgiveness for yourself and forgive others.\n"
     "    May you share freely, never taking more than you give.\n"},
    {"libuv", RQ_UV_VERSION, "MIT", "https://libuv.org",
     "Copyright (c) 2015-present libuv project contributors.\n"
     "Copyright (c) 2011-2015 Joyent, Inc. and other Node contributors.\n"
     "\n" MIT_TERMS},
    {"liburing", RQ_URING_VERSION, "MIT", "https://github.com/axboe/liburing",
     "Copyright 2020 Jens Axboe\n"
     "\n" MIT_TERMS},
    {"cJSON", RQ_CJSON_VERSION, "MIT", "https://github.com/DaveGamble/cJSON",
     "Copyright (c) 2009-2017 Dave Gamble and cJSON contributors\n"
     "\n" MIT_TERMS},
    {"libzstd", RQ_ZSTD_VERSION, "BSD-3-Clause", "https://facebook.github.io/zstd/",
     "Copyright (c) Meta Platforms, Inc. and affiliates. All rights reserved.\n"
     "Linked unchanged, under the BSD licence:\n"
     "https://github.com/facebook/zstd/blob/dev/LICENSE\n"},
    {"OpenSSL", RQ_OPENSSL_VERSION, "Apache-2.0", "https://www.openssl.org",
     "Copyright (c) 1998 The OpenSSL Project Authors. All rights reserved.\n"
     "Linked unchanged, under the Apache License, version 2.0:\n"
     "https://www.apache.org/licenses/LICENSE-2.0\n"},
    {"libcurl", RQ_CURL_VERSION, "curl", "https://curl.se/docs/copyright.html",
     "Copyright (c) 1996 - 2022, Daniel Stenberg, <daniel@haxx.se>, and many contributors.\n"
     "All rights reserved. Permission to use, copy, modify, and distribute this software for any "
     "purpose\n"
     "with or without fee is hereby granted, provided that the above copyright notice and this "
     "permission\n"
     "notice appear in all copies.\n"},
    {"c-ares", RQ_CARES_VERSION, "MIT", "https://c-ares.org",
     "Copyright (c) 2007 - 2018, Daniel Stenberg with many contributors.\n"
     "Copyright 1998 by the Massachusetts Institute of Technology.\n"
     "\n" MIT_TERMS},
    {"PCRE2", RQ_PCRE2_VERSION, "BSD-3-Clause", "https://github.com/PCRE2Project/pcre2",
     "Copyright (c) 1997-2022 University of Cambridge.\n"
     "Linked unchanged, under the BSD licence:\n"
     "https://www.pcre.org/licence.txt\n"},
    {"wslay", "1.1", "MIT", "https://github.com/tatsuhiro-t/wslay",
     "Copyright (c) 2011, 2012, 2015 Tatsuhiro Tsujikawa\n"
     "\n" MIT_TERMS},
#if RQ_HAS_OBJECT_STORES
    {"Expat", RQ_EXPAT_VERSION, "MIT", "https://libexpat.github.io",
     "Copyright (c) 1998-2000 Thai Open Source Software Center Ltd and Clark Cooper\n"
     "Copyright (c) 2001-2022 Expat maintainers\n"
     "\n" MIT_TERMS},
#endif
#if RQ_HAS_EXTENSION_ARCHIVES
    {"libarchive", RQ_LIBARCHIVE_VERSION, "BSD-2-Clause", "https://libarchive.org",
     "Copyright (c) 2003-2018 Tim Kientzle and others.\n"
     "Linked unchanged, under the BSD licence:\n"
     "https://github.com/libarchive/libarchive/blob/master/COPYING\n"},
#endif
    {"zlib", RQ_ZLIB_VERSION, "Zlib", "https://zlib.net",
     "Copyright (C) 1995-2022 Jean-loup Gailly and Mark Adler\n"
     "Linked unchanged. This software is provided 'as-is', without any express or\n"
     "implied warranty. Permission is granted to anyone to use, alter and redistribute it freely:\n"
     "https://zlib.net/zlib_license.html\n"},
    {"libcrypt (libxcrypt)", RQ_CRYPT_VERSION, "LGPL-2.1-or-later",
     "https://github.com/besser82/libxcrypt",
     "Copyright Thorsten Kukuk, Bjorn Esser, Zack Weinberg and others.\n"
     "Linked unchanged. Its bcrypt is by "
     "Solar\n"
     "Designer and in the public domain. The GNU Lesser General Public License, version 2.1:\n"
     "https://www.gnu.org/licenses/old-licenses/lgpl-2.1.html\n"},
    {"GNU C Library", "", "LGPL-2.1-or-later", "https://www.gnu.org/software/libc/",
     "Copyright Free Software Foundation, Inc. Linked unchanged.\n"
     "https://www.gnu.org/licenses/old-licenses/lgpl-2.1.html\n"},
};

static void notice_put(struct buf *text, const struct notice *n, const char *version)
{
    buf_append_str(text, n->name);
    if (version && version[0] != '\0')
        buf_printf(text, " %s", version);
    buf_printf(text, "\nLicence: %s\n", n->licence);
    if (n->home)
        buf_printf(text, "%s\n", n->home);
    buf_append_str(text, "-------------------------------------------------------------------------"
                         "-----------------\n");
    buf_append_str(text, n->text);
    buf_append_byte(text, '\n');
}

void api_licenses(struct api_request *r)
{
    const struct api *a = r->conn->api;
    char own[160];
    struct buf text;
    (void)snprintf(own, sizeof(own), "%s, compatible with rqlite %s", a->facts.release, a->version);
    buf_init(&text, 256 * 1024);
    notice_put(&text, &notices[0], own);
    for (size_t i = 1; i < sizeof(notices) / sizeof(notices[0]); i++)
        notice_put(&text, &notices[i],
                   notices[i].version ? notices[i].version : a->facts.sqlite_version);
    api_reply_buf(r, API_TYPE_TEXT, &text);
    buf_fini(&text);
}
