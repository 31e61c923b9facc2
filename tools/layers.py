#!/usr/bin/env python3
"""layers — draw the include map and check that it only points down.

usage: tools/layers.py [--dot] [--write] [--build DIR]
       tools/layers.py --asserts FOLDER...    only count the assertions per function

A module may include what it may link: the DEPS of its rq_module() line in CMakeLists.txt, and what those reach. This is checked
here as well, because an include alone links nothing:
  - a file includes public headers of its own module and of modules below it only;
  - private headers ("…") are included only from their own module;
  - no module uses one in a higher folder of src/ (FOLDERS), and src/ has no other folder;
  - a module has the name of its folder, optionally after that of the parent: env/uv is env_uv;
  - there is no include cycle;
  - in src/node, other folders include only the header NAME_int.h of a folder NAME: its other headers have its private state;
  - no struct has more than 45 fields, except the table of functions that a driver of env implements.
With --build the objects of each module are searched for call cycles, groups of files that all reach one another through calls (two
files are tolerated), and for calls between the subfolders of a module that go up (SUBDIRS in CMakeLists.txt has their order).
docs/architecture.md contains the map as a diagram. --write updates it; otherwise it is compared with the tree.
Exit status 1 if anything is violated.
"""
import argparse
import os
import re
import subprocess
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
CYCLE_MAX = 2
FIELDS_MAX = 45
DOCUMENT = "docs/architecture.md"
# The folders of src/, lowest first.
FOLDERS = ["util", "env", "raft", "format", "storage", "auth", "node", "api", "service", "daemon", "client", "mount", "lib", "cmd"]

# Public headers whose name is not the one of their module.
HEADER_MODULE = {"limits": "util", "env_impl": "env", "env_fetch": "env", "env_meter": "env", "env_proc": "env", "env_progress": "env",
                 "env_room": "env", "env_watch": "env",
                 "env_replace": "env", "format_marker": "env", "sqlite_lock": "env"}
# raft.h also has the plain types of terms, messages and members, for modules that transport or store them.
TYPES_ONLY = {("wire", "raft"), ("log_store", "raft")}
# Public headers for certain modules only.
ONLY_FOR = {
    "rq/fetch.h": {"env_uv", "fetch", "shell"},
    "rq/env_impl.h": {"env", "fetch", "env_uv", "env_sim", "tls", "node"},
    "rq/platform.h": {"platform", "env_uv", "runner", "embed", "process", "supervisor", "shell"},
    "rq/env_uv.h": {"env_uv", "runner", "embed", "process", "supervisor", "mount_fuse", "bench"},
}


class Module:
    """folder: of its sources; subfolders: bottom up; below: names of the modules that it may use"""

    def __init__(self, folder, subfolders):
        self.folder, self.subfolders, self.below = folder, subfolders, set()

    def folders(self):
        return [self.folder] + [f"{self.folder}/{s}" for s in self.subfolders]

    def sources(self):
        found = []
        for folder in self.folders():
            full = os.path.join(ROOT, folder)
            if os.path.isdir(full):
                found += sorted(f"{folder}/{n}" for n in os.listdir(full) if n.endswith((".c", ".h")))
        return found

    def rank(self, stem):
        """Place of an object file in the order of the subfolders; the folder itself is on top, files of other modules below."""
        for i, name in enumerate(self.subfolders):
            if os.path.exists(os.path.join(ROOT, self.folder, name, stem)):
                return i
        return len(self.subfolders) if os.path.exists(os.path.join(ROOT, self.folder, stem)) else -1


def read(path):
    with open(os.path.join(ROOT, path), encoding="utf-8") as f:
        return f.read()


def after(words, key):
    """The words between key and the next keyword"""
    if key not in words:
        return []
    rest = words[words.index(key) + 1:]
    return rest[:next((i for i, w in enumerate(rest) if w in ("DIR", "SUBDIRS", "DEPS")), len(rest))]


def modules_from_cmake():
    """{name: Module}"""
    modules, direct = {}, {}
    for args in re.findall(r"^ *rq_module\(([^)]*)\)", read("CMakeLists.txt"), re.M):
        words = args.split()
        name = words[0]
        modules[name] = Module((after(words, "DIR") or ["src/" + name])[0], after(words, "SUBDIRS"))
        direct[name] = {d[3:] for d in after(words, "DEPS") if d.startswith("rq_") and d != "rq_sqlite"}

    def reach(name):
        found = set(direct[name])
        for d in direct[name]:
            found |= reach(d)
        return found

    for name, module in modules.items():
        module.below = reach(name)
    return modules


def headers():
    found = []
    for folder, _, names in os.walk(os.path.join(ROOT, "include/internal/rq")):
        found += [os.path.relpath(os.path.join(folder, n), ROOT) for n in names if n.endswith(".h")]
    return sorted(found)


def header_module(header):
    """include/internal/rq/util/buf.h or rq/raft.h -> name of the module"""
    parts = header.replace("include/internal/", "").split("/")
    if len(parts) == 3:
        return parts[1]
    stem = parts[1][:-2]
    return HEADER_MODULE.get(stem, stem)


def includes(path):
    return re.findall(r'^\s*#\s*include\s+([<"])([^">]+)[>"]', read(path), re.M)


class Map:
    def __init__(self, modules):
        self.modules = modules
        self.problems = []
        self.module_edges = {}  # (module, module) -> count
        self.file_edges = {}    # file -> [file]

    def problem(self, text):
        self.problems.append(text)

    def add(self, name, path):
        self.file_edges[path] = []
        for kind, header in includes(path):
            if kind == "<" and header.startswith("rq/"):
                self.add_public(name, path, header)
            elif kind == '"':
                self.add_private(name, path, header)

    def add_public(self, name, path, header):
        if not os.path.exists(os.path.join(ROOT, "include/internal", header)):
            self.problem(f"{path}: <{header}> does not exist")
            return
        target = header_module(header)
        self.file_edges[path].append("include/internal/" + header)
        if target != name:
            key = (name, target)
            self.module_edges[key] = self.module_edges.get(key, 0) + 1
            if target not in self.modules[name].below and key not in TYPES_ONLY:
                self.problem(f"{path}: module {name} must not include <{header}> of module {target}")
        if header in ONLY_FOR and name not in ONLY_FOR[header]:
            self.problem(f"{path}: <{header}> is only for {', '.join(sorted(ONLY_FOR[header]))}")

    def add_private(self, name, path, header):
        module = self.modules[name]
        own = module.folders()
        for folder in [os.path.dirname(path), *own] + (["sim"] if module.folder.startswith("sim") else []):
            target = os.path.normpath(os.path.join(folder, header))
            if os.path.exists(os.path.join(ROOT, target)):
                break
        else:
            self.problem(f'{path}: "{header}" is not in its module')
            return
        self.file_edges[path].append(target)
        home = os.path.dirname(target)
        if home in own:
            return
        # sim/ can include the headers of sim/env that are not private
        owner = next((n for n, m in self.modules.items() if home in m.folders()), None)
        if owner in module.below and not target.endswith("_int.h") and home.startswith("sim"):
            self.module_edges[(name, owner)] = self.module_edges.get((name, owner), 0) + 1
            return
        self.problem(f'{path}: "{header}" is private to {home}')

    def check_cycles(self):
        for group in strong_groups(self.file_edges):
            if len(group) > 1 or group[0] in self.file_edges.get(group[0], []):
                self.problem("include cycle: " + " ".join(sorted(group)))


def strong_groups(edges):
    """Strongly connected components (Tarjan)"""
    sys.setrecursionlimit(10000)
    index, low, stack, on, out = {}, {}, [], set(), []

    def visit(v):
        index[v] = low[v] = len(index)
        stack.append(v)
        on.add(v)
        for w in edges.get(v, []):
            if w not in index:
                visit(w)
                low[v] = min(low[v], low[w])
            elif w in on:
                low[v] = min(low[v], index[w])
        if low[v] == index[v]:
            group = []
            while True:
                w = stack.pop()
                on.discard(w)
                group.append(w)
                if w == v:
                    break
            out.append(group)

    for v in sorted(edges):
        if v not in index:
            visit(v)
    return out


def calls_of_module(build, name):
    """{object: [objects of the same module that it refers to]}; None if the library is not built"""
    lib = os.path.join(build, f"librq_{name}.a")
    if not os.path.exists(lib):
        return None
    text = subprocess.run(["nm", "-P", "-g", lib], check=True, capture_output=True, text=True).stdout
    defined, wanted, member = {}, {}, None
    for line in text.splitlines():
        head = re.match(r".*\[(.*)\]:$", line)
        if head:
            member = head.group(1).removesuffix(".o")
            wanted[member] = set()
            continue
        words = line.split()
        if len(words) >= 2 and words[1] == "U":
            wanted[member].add(words[0])
        elif len(words) >= 2 and words[1] in "TW":
            defined[words[0]] = member
    return {m: sorted({defined[s] for s in names if s in defined and defined[s] != m})
            for m, names in wanted.items()}


def check_calls(build, modules):
    """Print the largest call cycle of each module, and its calls between subfolders that go up. Returns the problems."""
    problems = []
    print("\nmodule      files  largest call cycle; calls to a higher subfolder")
    for name, module in modules.items():
        calls = calls_of_module(build, name)
        if calls is None:
            continue
        cycle = max(strong_groups(calls), key=len, default=[])
        up = [f"{a} calls {b}" for a, targets in sorted(calls.items()) for b in targets if module.rank(a) < module.rank(b)]
        print(f"{name:11} {len(calls):5}  {len(cycle)} {' '.join(sorted(cycle)) if len(cycle) > 1 else ''}; {len(up)}")
        if len(cycle) > CYCLE_MAX:
            problems.append(f"call cycle of {len(cycle)} files in module {name}: {' '.join(sorted(cycle))}")
        problems += [f"{name}: {text}, which is in a higher subfolder" for text in up]
    return problems


def code_of(path):
    """The text of a C file without comments, strings and preprocessor lines"""
    return re.sub(r"""/\*.*?\*/|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)+'|^#(?:\\\n|[^\n/])*""", " ", read(path), flags=re.S | re.M)


def check_node_headers(m):
    for path in m.modules["node"].sources():
        for header in m.file_edges[path]:
            home, name = os.path.split(header)
            if home.startswith("src/node") and home != os.path.dirname(path) and name != os.path.basename(home) + "_int.h":
                m.problem(f'{path}: "{name}" is private to {home}')


def check_folders(m):
    found = sorted(os.listdir(os.path.join(ROOT, "src")))
    if found != sorted(FOLDERS):
        m.problem(f"src/ has {' '.join(found)}; expected {' '.join(FOLDERS)}")
        return
    for name, module in m.modules.items():
        parent, last = os.path.split(module.folder)
        is_exempt = module.folder.startswith(("sim", "src/cmd/"))  # there the programs have the names of the folders
        if not is_exempt and name not in (last, f"{os.path.basename(parent)}_{last}"):
            m.problem(f"the module {name} does not have the name of its folder, {module.folder}")
    rank = {name: FOLDERS.index(module.folder.split("/")[1]) for name, module in m.modules.items() if module.folder.startswith("src/")}
    for name in rank:
        for used in sorted(m.modules[name].below):
            if rank[used] > rank[name]:
                m.problem(f"{m.modules[name].folder} depends on {m.modules[used].folder}, which is in a higher folder")


def check_struct_sizes(m):
    """Returns (fields, name) of the largest struct. An embedded struct counts as one field."""
    sizes = []
    for path in m.file_edges:
        open_brackets = []  # [name of the struct or None, fields]
        for token in re.finditer(r"\bstruct\s*(\w*)\s*\{|[{}(),;]", code_of(path)):
            if token[0][-1] in "{(":
                open_brackets.append([token[1], 0])
            elif token[0] in "})" and open_brackets:
                name, fields = open_brackets.pop()
                if name not in (None, "env_ops"):
                    sizes.append((fields, f"struct {name} in {path}"))
            elif open_brackets:
                open_brackets[-1][1] += 1
    for fields, name in sizes:
        if fields > FIELDS_MAX:
            m.problem(f"{name} has {fields} fields: group related ones in an embedded struct")
    return max(sizes)


def print_asserts(modules, folders):
    """Only the body of a function begins with a brace in the first column (.clang-format)."""
    paths = {path for module in modules.values() for path in module.sources()}
    for folder in folders:
        code = "".join(code_of(path) for path in paths if path.startswith(folder.rstrip("/") + "/"))
        asserts, functions = len(re.findall(r"\bASSERT\(", code)), len(re.findall(r"^\{", code, re.M))
        print(f"{folder}: {asserts} assertions in {functions} functions, {asserts / max(functions, 1):.2f} per function")


def diagram(m):
    """Mermaid text: an arrow from each module to those it includes, without arrows that longer ways imply, and without util."""
    edges = {}
    for a, b in m.module_edges:
        if b != "util":
            edges.setdefault(a, set()).add(b)

    def reach(a):
        found = set(edges.get(a, ()))
        for b in edges.get(a, ()):
            found |= reach(b)
        return found

    lines = ["graph TD"]
    for a in sorted(edges):
        lines += [f"  {a} --> {b}" for b in sorted(edges[a]) if not any(b in reach(c) for c in edges[a] - {b})]
    return "\n".join(lines) + "\n"


def check_document(m, write):
    """The block between ```mermaid and ``` in DOCUMENT is the diagram"""
    text = read(DOCUMENT)
    match = re.search(r"^```mermaid\n(.*?)^```$", text, re.M | re.S)
    if not match:
        m.problem(f"{DOCUMENT} has no mermaid block for the map")
    elif match.group(1) != diagram(m):
        if write:
            with open(os.path.join(ROOT, DOCUMENT), "w", encoding="utf-8") as f:
                f.write(text[:match.start(1)] + diagram(m) + text[match.end(1):])
        else:
            m.problem(f"the diagram in {DOCUMENT} is not the map of the tree: run tools/layers.py --write")


def print_map(m, dot):
    if dot:
        print("digraph modules {\n  rankdir=BT;")
        for (a, b), n in sorted(m.module_edges.items()):
            print(f'  "{a}" -> "{b}" [label={n}];')
        print("}")
        return
    for name, module in m.modules.items():
        used = sorted(b for (a, b) in m.module_edges if a == name)
        count = len([f for f in module.sources() if f.endswith(".c")])
        print(f"{name:11} {count:3} files   -> {' '.join(used)}")


def main():
    parser = argparse.ArgumentParser(description="draw and check the include map")
    parser.add_argument("--dot", action="store_true", help="print the map for graphviz")
    parser.add_argument("--write", action="store_true", help=f"update the diagram in {DOCUMENT}")
    parser.add_argument("--build", help="build directory with librq_*.a: search for call cycles too")
    parser.add_argument("--asserts", nargs="+", metavar="FOLDER", help="count the assertions per function")
    args = parser.parse_args()
    if args.asserts:
        print_asserts(modules_from_cmake(), args.asserts)
        return 0

    m = Map(modules_from_cmake())
    for name, module in m.modules.items():
        for path in module.sources():
            m.add(name, path)
    for header in headers():
        name = header_module(header)
        if name in m.modules:
            m.add(name, header)
        else:
            m.problem(f"{header}: CMakeLists.txt has no module of that name")
    m.check_cycles()
    check_document(m, args.write)
    check_folders(m)
    check_node_headers(m)
    largest = check_struct_sizes(m)
    print_map(m, args.dot)
    if not args.dot:
        print("\nlargest struct: %d fields, %s" % largest)
    problems = m.problems + (check_calls(args.build, m.modules) if args.build and not args.dot else [])
    for p in problems:
        print("layers: " + p, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
