"""Builds name their commit, and the real tools accept the files that we ship."""
import glob
import os
import pathlib
import re
import shutil

from common import output_of
from harness import ROOT, program


def test_version_names_the_commit(cluster):
    commit = cluster.start().status()["build"]["commit"]
    if os.path.exists(os.path.join(ROOT, ".git")):
        assert output_of("git", "-C", ROOT, "cat-file", "-t", commit.removesuffix("-dirty")) == "commit\n", "kind of the object in /status"
    assert f"commit {commit}," in output_of(cluster.binary, "-version"), "rqlited"
    assert f"commit {commit}," in output_of(program("rqlite"), "--version"), "rqlite"


def test_commit_of_a_changed_checkout_a_worktree_and_an_archive(cluster):
    tree, linked, unpacked = (os.path.join(cluster.root, name) for name in ("tree", "linked", "tree/unpacked"))
    script, header = "tools/cmake/commit.cmake", os.path.join(cluster.root, "commit.h")
    env = {name: value for name, value in os.environ.items() if not name.startswith(("GIT_", "RQ_COMMIT"))}

    def git(*arguments):
        return output_of("git", "-C", tree, "-c", "user.name=n", "-c", "user.email=n@example.com", *arguments, env=env).strip()

    def commit_of(source):
        output_of("cmake", f"-DSOURCE={source}", f"-DOUTPUT={header}", "-P", os.path.join(source, script), env=env)
        with open(header, encoding="ascii") as f:
            return f.read().split('"')[1]

    os.makedirs(os.path.join(tree, "tools/cmake"))
    shutil.copy(os.path.join(ROOT, ".gitattributes"), tree)
    with open(os.path.join(ROOT, script), encoding="utf-8") as f, open(os.path.join(tree, script), "w", encoding="utf-8") as copy:
        copy.write(re.sub(r'archived "\w+"', 'archived "$Format:%H$"', f.read()))  # this tree may itself be from an archive
    git("init")
    git("add", ".")
    for message in ("first", "second"):
        git("commit", "--allow-empty", "-m", message)
        assert commit_of(tree) == git("rev-parse", "HEAD"), message
    written = os.stat(header).st_mtime_ns
    head = commit_of(tree)
    assert os.stat(header).st_mtime_ns == written, "time of the header for the same commit"
    git("worktree", "add", "--detach", linked, "HEAD~")
    assert commit_of(linked) == git("rev-parse", "HEAD~"), "worktree"
    git("archive", "--prefix=unpacked/", "-o", "a.tar", "HEAD~")
    output_of("tar", "xf", "a.tar", cwd=tree)
    assert commit_of(unpacked) == git("rev-parse", "HEAD~"), "archive"
    with open(os.path.join(tree, script), "a", encoding="utf-8") as f:
        f.write("\n")
    assert commit_of(tree) == head + "-dirty", "changed"


def test_kubectl_parses_the_manifest(cluster):
    template = "{.kind} {..readinessProbe.httpGet.path} {..livenessProbe.httpGet.path};"
    found = output_of("kubectl", "label", "--local", "-f", os.path.join(ROOT, "docs/use/deploy/kubernetes.yaml"), "a=b", "-o",
                      f"jsonpath={template}", env=dict(os.environ, HOME=cluster.root, KUBECONFIG=os.devnull))
    assert found == "NetworkPolicy  ;PodDisruptionBudget  ;Service  ;Service  ;StatefulSet /readyz /readyz?noleader;", "objects and probes"


def test_tools_accept_alerts_unit_manual_pages_and_completion(cluster):
    assert "SUCCESS" in output_of("promtool", "check", "rules", "docs/use/deploy/alerts.yaml", cwd=ROOT), "promtool"
    assert output_of("mandoc", "-Tlint", "-Wwarning", *glob.glob(os.path.join(ROOT, "docs/man/*"))) == "", "mandoc"
    unit = os.path.join(cluster.root, "rqlited.service")
    with open(os.path.join(ROOT, "tools/deploy/rqlited.service"), encoding="utf-8") as f, open(unit, "w", encoding="utf-8") as copy:
        copy.write(f.read().replace("/usr/bin/rqlited", cluster.binary))
    assert [line for line in output_of("systemd-analyze", "verify", "--man=false", unit).splitlines() if "rqlited" in line] == [], "systemd-analyze"
    output_of("systemd-analyze", "security", "--offline=true", "--threshold=25", unit)
    complete = '. tools/completion/rqlite && COMP_WORDS=(rqlite --level lin) COMP_CWORD=2 && _rqlite && echo "${COMPREPLY[@]}"'
    assert output_of("bash", "-c", complete, cwd=ROOT) == "linearizable\n", "bash"


def test_manual_pages_have_all_flags_and_commands():
    flag, command = r"^  (-[a-z-]+)", r"^  (\.[a-z]+)"
    for name, arguments, pattern in (("rqlited", ["help", "flags"], flag), ("rqbench", ["-h"], flag), ("rqlite", ["run", "-h"], flag),
                                     ("rqlite", ["help", "commands"], command)):
        listed = set(re.findall(pattern, output_of(program(name), *arguments), re.M))
        described = set(re.findall(r"^\.TP\n\.BI? (\S+)", pathlib.Path(ROOT, f"docs/man/{name}.1").read_text().replace("\\", ""), re.M))
        assert listed, name
        assert not listed - described, name


def test_documents_name_the_version():
    version = pathlib.Path(ROOT, "VERSION").read_text().strip()
    assert f"version {version}." in pathlib.Path(ROOT, "README.md").read_text()
    assert f"## {version}" in pathlib.Path(ROOT, "CHANGELOG.md").read_text()
    assert {tag for path in pathlib.Path(ROOT, "docs/use/deploy").glob("*.yaml") for tag in re.findall(r"rqlited:(\d+\.\S+)", path.read_text())} == {version}


def test_tools_accept_the_files_of_the_mount(cluster):
    assert output_of("kubectl", "label", "--local", "-f", f"{ROOT}/docs/use/deploy/mount-kubernetes.yaml", "a=b", "-o", "jsonpath={.kind}",
                     env=dict(os.environ, HOME=cluster.root, KUBECONFIG=os.devnull)) == "ServiceStatefulSet"
    for name in ("rqlite-mount", "rqlite-single"):
        unit = pathlib.Path(cluster.root, f"{name}@app.service")
        unit.write_text(pathlib.Path(ROOT, f"tools/deploy/{name}@.service").read_text().replace("/usr/bin/rqlite", program("rqlite")))
        assert "rqlite" not in output_of("systemd-analyze", "verify", "--man=false", unit)
    options = set(re.findall(r"^  (--[a-z-]+)", output_of(program("rqlite"), "mount", "-h"), re.M))
    complete = '. tools/completion/rqlite && COMP_WORDS=(rqlite mount -) COMP_CWORD=2 && _rqlite && echo "${COMPREPLY[@]}"'
    assert set(output_of("bash", "-c", complete, cwd=ROOT).split()) == options
    assert options <= set(re.findall(r"--[a-z-]+", pathlib.Path(ROOT, "docs/man/rqlite-mount.1").read_text().replace("\\", "")))


def test_release_preset_compiles_for_arm64(cluster):
    """Builds the modules that need no library but the C library and zlib's header. util has the only code for one processor."""
    build = os.path.join(cluster.root, "arm64")
    output_of("cmake", "--preset", "release", "-B", build, "-DCMAKE_C_COMPILER=clang-22", "-DCMAKE_C_COMPILER_TARGET=aarch64-linux-gnu",
              "-DCMAKE_SYSTEM_NAME=Linux", "-DCMAKE_SYSTEM_PROCESSOR=aarch64", "-DRQ_WERROR=ON", "-DBUILD_TESTING=OFF",
              "-DWSLAY_LIBRARY=unused", "-DCRYPT_LIBRARY=unused", cwd=ROOT)
    output_of("cmake", "--build", build, "--target", "rq_util", "rq_json", "rq_http", "rq_sql", "-j2")
    assert set(re.findall(r"Machine: +(.*)", output_of("readelf", "-h", os.path.join(build, "librq_util.a")))) == {"AArch64"}, "machine"
