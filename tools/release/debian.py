"""Downloads and unpacks packages of Debian 12 for one architecture. It changes nothing outside its folder."""

import hashlib
import shutil
from pathlib import Path

from .common import ARCHITECTURES, Failure, run

# Linked statically. Each with its licence, as an SPDX expression.
LIBRARIES = {
    "libarchive-dev": "BSD-2-Clause",
    "libbsd-dev": "BSD-3-Clause AND ISC",
    "libbz2-dev": "bzip2-1.0.6",
    "libc-ares-dev": "MIT",
    "libcrypt-dev": "LGPL-2.1-or-later",
    "libedit-dev": "BSD-3-Clause",
    "libexpat1-dev": "MIT",
    "liblzma-dev": "LicenseRef-public-domain",
    "libmd-dev": "BSD-3-Clause",
    "libncurses-dev": "X11",
    "libnghttp2-dev": "MIT",
    "libpcre2-dev": "BSD-3-Clause",
    "libssl-dev": "Apache-2.0",
    "liburing-dev": "MIT",
    "libuv1-dev": "MIT",
    "libzstd-dev": "BSD-3-Clause",
    "nettle-dev": "LGPL-3.0-or-later",
    "zlib1g-dev": "Zlib",
}
# Compiled here: Debian has no static cJSON or wslay, and its libcurl needs a dozen other libraries.
SOURCES = {"cjson": "MIT", "curl": "curl", "wslay": "MIT"}
# Source packages of LIBRARIES whose archives are compiled again: Debian's address `stderr` in a way that a shared library cannot.
RECOMPILED = ["bzip2", "libuv1", "nghttp2"]
# Only their headers are used; the program loads the libraries of the system.
HEADERS = ["libfuse3-dev", "libpq-dev"]
# Only in the image.
IMAGE = {"busybox": "GPL-2.0-only", "ca-certificates": "MPL-2.0", "libc6": "LGPL-2.1-or-later", "ncurses-base": "X11"}
# Other packages have only a link to the copyright file of these.
DOCUMENTED_BY = {"libbz2-dev": "libbz2-1.0", "libcrypt-dev": "libcrypt1", "libedit-dev": "libedit2", "libncurses-dev": "libtinfo6",
                 "libnghttp2-dev": "libnghttp2-14", "nettle-dev": "libnettle8"}


def mirror(label):
    """The address that this machine uses for a part of Debian's archive."""
    found = run("apt-get", "indextargets", "--format", "$(REPO_URI)", f"Label: {label}").split()
    if not found:
        raise Failure(f"apt knows no mirror of {label}: run apt-get update")
    return found[0]


class Root:
    def __init__(self, folder, arch):
        self.folder, self.arch = folder, arch
        self.files = folder / "files"  # the content of all binary packages
        self.libraries = self.files / "usr" / "lib" / f"{ARCHITECTURES[arch]}-linux-gnu"

    def apt(self, *arguments):
        settings = {
            "Dir::State": self.folder / "apt", "Dir::State::status": "/dev/null", "Dir::Cache": self.folder / "apt",
            "Dir::Etc::SourceList": self.folder / "sources.list", "Dir::Etc::SourceParts": "-", "Dir::Etc::PreferencesParts": "-",
            "APT::Architecture": self.arch, "APT::Architectures": self.arch, "Acquire::Languages": "none",
        }
        run("apt-get", "-q", *(f"-o{key}={value}" for key, value in settings.items()), *arguments, cwd=self.folder)

    def download(self):
        """Also discards all that was compiled for this architecture, if the scripts have changed since."""
        scripts = hashlib.sha256(b"".join(Path(__file__).with_name(name).read_bytes() for name in ("debian.py", "programs.py"))).hexdigest()
        stamp = self.folder / "complete"
        if stamp.exists() and stamp.read_text() == scripts:
            return
        shutil.rmtree(self.folder.parent, ignore_errors=True)
        (self.folder / "apt" / "lists" / "partial").mkdir(parents=True)
        key = "[signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]"
        suites = [f"{mirror('Debian')} bookworm", f"{mirror('Debian-Security')} bookworm-security"]
        (self.folder / "sources.list").write_text("".join(f"{kind} {key} {suite} main\n" for kind in ("deb", "deb-src") for suite in suites))
        self.apt("update", "--error-on=any")
        self.apt("download", *LIBRARIES, *HEADERS, *IMAGE, *DOCUMENTED_BY.values())
        self.apt("source", *RECOMPILED, *(name for name in SOURCES if name != "wslay"))
        self.apt("source", "--tar-only", "wslay")  # the release of its authors
        run("tar", "-xf", next(self.folder.glob("wslay_*.orig.tar.*")), cwd=self.folder)
        for package in sorted(self.folder.glob("*.deb")):
            run("dpkg-deb", "--extract", package, self.files)
        for link in self.libraries.glob("*.so"):  # so that the linker finds only static libraries
            link.unlink()
        (self.libraries / "libuv.a").symlink_to("libuv_a.a")
        stamp.write_text(scripts)

    def source(self, name):
        """The folder with the patched source of a package of SOURCES or RECOMPILED."""
        return next(path for path in self.folder.glob(f"{name}-*") if path.is_dir())

    def component(self, name):
        """Returns the source package, its version and its copyright file."""
        if name == "wslay":
            return name, next(self.folder.glob("wslay_*.orig.tar.*")).name.split("_")[1].partition(".orig")[0], self.source(name) / "COPYING"
        if name in SOURCES:
            version = run("dpkg-parsechangelog", "--show-field", "Version", cwd=self.source(name))
            return name, version, self.source(name) / "debian" / "copyright"
        fields = run("dpkg-deb", "--show", "--showformat=${source:Package} ${source:Version}", next(self.folder.glob(f"{name}_*.deb")))
        return *fields.split(), self.files / "usr" / "share" / "doc" / DOCUMENTED_BY.get(name, name) / "copyright"
