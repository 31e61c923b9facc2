# shellcheck shell=sh
# Puts the programs that tools/prepare has installed first in PATH. The scripts source it in the top directory of the tree.
# Do the same before you run cmake yourself.

rq_cache=${XDG_CACHE_HOME:-${HOME:-$PWD/build}/.cache}/rqlited
export PATH="$rq_cache/toolchain/bin:$PATH"

# python_with <requirements file>: prints the path of a Python that has exactly these packages. The first call installs them.
python_with() (
    python=python$(cat .python-version)
    command -v "$python" >/dev/null || { echo "$python is not installed: run tools/prepare" >&2 && exit 1; }
    folder=$rq_cache/$python-$(cksum <"$1" | cut -d ' ' -f 1)
    mkdir -p "$rq_cache" && exec 9>"$folder.lock" && flock 9 || exit # ctest starts several tests at once
    if [ ! -e "$folder/installed" ] || [ ! -x "$folder/bin/python3" ]; then
        echo "installing $1 in $folder" >&2
        "$python" -m venv --clear "$folder" &&
            "$folder/bin/python3" -m pip install --quiet --disable-pip-version-check --no-deps --requirement "$1" >&2 &&
            touch "$folder/installed" || exit
    fi
    echo "$folder/bin/python3"
)

# link_node_modules <folder>: makes its node_modules a link to exactly the packages of its package-lock.json. The first call installs them.
link_node_modules() (
    command -v npm >/dev/null || { echo "npm is not installed: run tools/prepare lint" >&2 && exit 1; }
    folder=$rq_cache/npm-$(cat "$1/package.json" "$1/package-lock.json" | cksum | cut -d ' ' -f 1)
    mkdir -p "$folder" && exec 9>"$folder.lock" && flock 9 || exit
    if [ ! -e "$folder/installed" ]; then
        echo "installing $1/package-lock.json in $folder" >&2
        cp "$1/package.json" "$1/package-lock.json" "$folder" &&
            npm ci --prefix "$folder" --include=dev --loglevel=error --ignore-scripts --no-audit --no-fund >&2 &&
            touch "$folder/installed" || exit
    fi
    rm -rf "$1/node_modules" && ln -s "$folder/node_modules" "$1/node_modules"
)
