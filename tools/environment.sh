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
