"""Compiles the programs with zig's C compiler, which can link against an old glibc of any architecture."""

import os
import sys

from .common import ARCHITECTURES, PROGRAMS, run

ZIG = "ziglang==0.17.1"
GLIBC = "2.17"
PROCESSORS = {"amd64": "baseline", "arm64": "generic+crc"}

CURL_OPTIONS = {
    "BUILD_CURL_EXE": "OFF", "BUILD_SHARED_LIBS": "OFF", "BUILD_TESTING": "OFF", "HTTP_ONLY": "ON",
    "CURL_USE_OPENSSL": "ON", "USE_NGHTTP2": "ON", "CURL_ZLIB": "ON",
    "CURL_USE_LIBPSL": "OFF", "CURL_USE_LIBSSH2": "OFF", "USE_LIBIDN2": "OFF", "CURL_DISABLE_NTLM": "ON",
    # OpenSSL's default locations apply, and with them SSL_CERT_FILE (compat.c).
    "CURL_CA_BUNDLE": "none", "CURL_CA_PATH": "none", "CURL_CA_FALLBACK": "ON",
    # CMake cannot run programs of another architecture to find these out.
    "HAVE_POLL_FINE_EXITCODE": "0", "HAVE_H_ERRNO_ASSIGNABLE_EXITCODE": "0",
}


def zig(work):
    folder = work / ZIG.replace("==", "-")
    if not folder.exists():
        run(sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target", folder, ZIG)
    return folder / "ziglang" / "zig"


class Toolchain:
    def __init__(self, release, root):
        processor = ARCHITECTURES[root.arch]
        self.root = root
        self.folder = release.work / root.arch / "toolchain"
        self.folder.mkdir(parents=True, exist_ok=True)
        include = root.files / "usr" / "include"
        compiler = (f"cc -target {processor}-linux-gnu.{GLIBC} -mcpu={PROCESSORS[root.arch]} "
                    f"-ffile-prefix-map={release.work}=. -idirafter {include} -idirafter {include}/{processor}-linux-gnu")
        for name, arguments in {"cc": compiler, "ar": "ar", "ranlib": "ranlib", "ld": "ld.lld"}.items():
            script = self.folder / name
            script.write_text(f'#!/bin/sh\nexec {zig(release.work)} {arguments} "$@"{" -g0" if name == "cc" else ""}\n')
            script.chmod(0o755)
        self.env = {
            "ZIG_GLOBAL_CACHE_DIR": str(release.work / "zig-cache"), "ZIG_LOCAL_CACHE_DIR": str(release.work / "zig-cache"),
            "PKG_CONFIG_LIBDIR": f"{root.libraries}/pkgconfig", "PKG_CONFIG_SYSROOT_DIR": str(root.files), "PKG_CONFIG_PATH": "",
            "RQ_COMMIT": release.commit, "CMAKE_C_COMPILER_LAUNCHER": "", "CFLAGS": "", "LDFLAGS": "",
            "RQ_TOOLCHAIN": str(self.folder), "RQ_LIBRARIES": str(root.libraries), "RQ_BINUTILS": f"{processor}-linux-gnu",  # for link-node
        }
        self.settings = {
            "CMAKE_SYSTEM_NAME": "Linux", "CMAKE_SYSTEM_PROCESSOR": processor, "CMAKE_BUILD_TYPE": "Release",
            "CMAKE_C_COMPILER": self.folder / "cc", "CMAKE_AR": self.folder / "ar", "CMAKE_C_COMPILER_AR": self.folder / "ar",
            "CMAKE_RANLIB": self.folder / "ranlib", "CMAKE_C_COMPILER_RANLIB": self.folder / "ranlib",
            "CMAKE_FIND_ROOT_PATH": root.files, "CMAKE_LIBRARY_ARCHITECTURE": f"{processor}-linux-gnu",
            "CMAKE_FIND_ROOT_PATH_MODE_LIBRARY": "ONLY", "CMAKE_FIND_ROOT_PATH_MODE_INCLUDE": "ONLY",
            "CMAKE_FIND_ROOT_PATH_MODE_PACKAGE": "ONLY", "CMAKE_FIND_ROOT_PATH_MODE_PROGRAM": "NEVER",
            "CMAKE_LINK_DEPENDS_USE_LINKER": "OFF", "CMAKE_OBJCOPY": f"/usr/bin/{processor}-linux-gnu-objcopy",
        }

    def compile(self, source, output, *flags):
        run(self.folder / "cc", "-O2", "-fPIC", *flags, "-c", source, "-o", output, env=self.env)

    def archive(self, name, sources, *flags):
        """Compiles a static library, which replaces Debian's."""
        library, objects = self.root.libraries / f"lib{name}.a", [self.folder / f"{source.stem}.o" for source in sources]
        for source, output in zip(sources, objects):
            self.compile(source, output, *flags)
        library.unlink(missing_ok=True)
        run(self.folder / "ar", "rcsD", library, *objects)

    def cmake(self, source, build, settings, targets):
        definitions = [f"-D{key}={value}" for key, value in {**self.settings, **settings}.items()]
        run("cmake", "-G", "Ninja", "-S", source, "-B", build, *definitions, env=self.env)
        run("cmake", "--build", build, "-j", os.cpu_count(), "--target", *targets, env=self.env)


def library_add(root, name, headers, library):
    """Adds the headers and the pkg-config file of a library that was compiled here. Its archive is already there."""
    include = root.files / "usr" / "include" / name
    include.mkdir(exist_ok=True)
    for header in headers:
        (include / header.name).write_bytes(header.read_bytes())
    version = root.component(name)[1].split("-")[0]
    (root.libraries / "pkgconfig" / f"lib{name}.pc").write_text(
        f"Name: {name}\nDescription:\nVersion: {version}\nCflags: -I/usr/include/{name}\nLibs: -L/usr/lib/{root.libraries.name} {library}\n")


def libraries_recompile(tools):
    root = tools.root
    flags = ["-D_FORTIFY_SOURCE=2", "-fstack-protector-strong"]  # as Debian
    tools.archive("bz2", [root.source("bzip2") / f"{name}.c" for name in "blocksort bzlib compress crctable decompress huffman randtable".split()], *flags)
    tools.archive("nghttp2", sorted(root.source("nghttp2").glob("lib/*.c")), *flags,
                  *(f"-DHAVE_{name}" for name in ("ARPA_INET_H", "CLOCK_GETTIME", "NETINET_IN_H", "TIME_H")))
    build = root.folder / "build-libuv"
    tools.cmake(root.source("libuv1"), build, {"BUILD_TESTING": "OFF", "CMAKE_C_FLAGS_RELEASE": f"-O2 -fPIC {' '.join(flags)}",
                                               "CMAKE_POLICY_VERSION_MINIMUM": "3.5"}, ["uv_a"])
    (root.libraries / "libuv_a.a").write_bytes((build / "libuv_a.a").read_bytes())


def libraries_build(tools, compat):
    root = tools.root
    if (root.libraries / "pkgconfig" / "libcurl.pc").exists():
        return
    libraries_recompile(tools)
    tools.archive("cjson", [root.source("cjson") / "cJSON.c"])
    library_add(root, "cjson", [root.source("cjson") / "cJSON.h"], "-lcjson")
    build = root.folder / "build-wslay"
    tools.cmake(root.source("wslay"), build, {"WSLAY_STATIC": "ON", "WSLAY_SHARED": "OFF", "CMAKE_C_FLAGS_RELEASE": "-Os -fPIC -Wno-strict-prototypes",
                                              "CMAKE_POLICY_VERSION_MINIMUM": "3.5"}, ["wslay"])
    (root.libraries / "libwslay.a").write_bytes((build / "lib/libwslay.a").read_bytes())
    library_add(root, "wslay", [root.source("wslay") / "lib/includes/wslay/wslay.h", build / "lib/includes/wslay/wslayver.h"], "-lwslay")
    build = root.folder / "build-curl"
    tools.cmake(root.source("curl"), build, {**CURL_OPTIONS, "CMAKE_C_FLAGS_RELEASE": "-Os -fPIC", "CMAKE_EXE_LINKER_FLAGS": compat}, ["libcurl"])
    (root.libraries / "libcurl.a").write_bytes(next(build.glob("lib/libcurl*.a")).read_bytes())
    library_add(root, "curl", root.source("curl").glob("include/curl/*.h"), "-lcurl")


def build(release, root, folder_name="build", settings=None, targets=(*PROGRAMS, "rqlite_node_shared")):
    """Returns the folder with the targets. settings: more variables for CMake."""
    tools = Toolchain(release, root)
    for name in ("compat", "cpu_model"):
        tools.compile(release.source / "tools" / "release" / f"{name}.c", tools.folder / f"{name}.o")
    tools.compile(release.source / "tools/release/compat.c", tools.folder / "compat-library.o", "-DRQ_LIBRARY")
    compat, common = tools.folder / "compat.o", f"-s -L{root.libraries} {tools.folder}/cpu_model.o"
    libraries_build(tools, compat)
    # What the static libraries need themselves. The linker takes only the members that are used.
    indirect = "nghttp2 ssl crypto z lzma bz2 zstd nettle tinfo bsd md"
    folder = release.work / root.arch / folder_name
    for name in (*PROGRAMS, "rqlite-node.o"):  # ninja does not know that they depend on compat.o
        (folder / name).unlink(missing_ok=True)
    tools.cmake(release.source, folder, {
        "RQ_HARDEN": "ON", "RQ_LTO": "ON", "BUILD_TESTING": "OFF", "CMAKE_EXPORT_COMPILE_COMMANDS": "ON",
        "CMAKE_EXE_LINKER_FLAGS": f"{common} {compat} -Wl,-T,{release.source}/tools/release/programs.ld",
        "CMAKE_C_STANDARD_LIBRARIES": " ".join(f"-l{name}" for name in indirect.split()),
        "CMAKE_SHARED_LINKER_FLAGS": common, "CMAKE_MODULE_LINKER_FLAGS": common, "RQ_SMALL": "ON",
        "RQ_NODE_LINKER": release.source / "tools/release/link-node",
        "RQ_ALL_FEATURES": "ON", "CMAKE_INSTALL_LIBDIR": "lib",
        **(settings or {}),
    }, targets)
    return folder
