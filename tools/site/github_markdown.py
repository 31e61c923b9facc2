"""A hook of MkDocs that lets the documents keep the Markdown of GitHub, in which they are read in the repository."""
import re

from markdown_it import MarkdownIt


def indent_lists(text):
    """MkDocs needs a blank line before a list, and four spaces before the further blocks of an item."""
    lines = text.split("\n")
    after_blank_line = set()
    for token in MarkdownIt().parse(text):
        if token.type in ("bullet_list_open", "ordered_list_open"):
            after_blank_line.add(token.map[0])
        elif token.type == "list_item_open":
            first, end = token.map
            marker = f"{token.info}{token.markup} "
            for number in range(first + 1, end):
                lines[number] = " " * (4 - len(marker)) + lines[number]
            after_blank_line.add(end)
    return "\n".join("\n" + line if number in after_blank_line else line for number, line in enumerate(lines))


def graph_as_table(match):
    """The theme would load Mermaid from another host."""
    targets = {}
    for source, target in re.findall(r"(\w+) --> (\w+)", match[1]):
        targets.setdefault(source, []).append(f"`{target}`")
    return "| From | To |\n|---|---|\n" + "".join(f"| `{source}` | {', '.join(names)} |\n" for source, names in targets.items())


def on_page_markdown(markdown, **_):
    return indent_lists(re.sub(r"```mermaid\ngraph TD\n((?: +\w+ --> \w+\n)+)```", graph_as_table, markdown))


def on_page_content(html, **_):
    """In a table, GitHub also needs a backslash before a | in code. MkDocs would show that backslash."""
    return re.sub(r"<td>.*?</td>", lambda cell: cell[0].replace("\\|", "|"), html)
