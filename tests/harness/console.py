"""The web console of one node in a browser, for the tests of what it shows and gives out."""
import base64

# The page hands a download to URL.createObjectURL, and copied text to navigator.clipboard.
CATCH_OUTPUT = """
  URL.createObjectURL = (blob) => { window.saved = blob; return 'blob:none'; };
  HTMLAnchorElement.prototype.click = () => {};
  navigator.clipboard.writeText = async (text) => { window.copied = text; };"""
READ_SAVED = """return window.saved && new Promise((resolve) => {
  const reader = Object.assign(new FileReader(), { onload: () => resolve(reader.result) });
  reader.readAsDataURL(window.saved);
})"""
CELLS = """return [...document.querySelectorAll('.grid tbody tr:not(.space)')].map((row) =>
  [...row.querySelectorAll('td')].map((cell) => cell.textContent.replace('↗', '')))"""


class Console:
    def __init__(self, node, page):
        self.node, self.page = node, page

    def open(self, view, ready=".grid td[data-column]", search=""):
        self.page.go("about:blank")
        self.page.go(f"http://localhost:{self.node.http}/console/{search}#{view}")
        self.page.wait(ready)
        self.page.run(CATCH_OUTPUT)

    def write(self, sql):
        """Puts the text into the editor at once, and opens the SQL view first if necessary."""
        if not self.page.find(".editor textarea"):
            self.open("sql", ".editor textarea")
        self.page.run("""const area = document.querySelector('.editor textarea');
          document.querySelector('.results').replaceChildren();
          area.value = arguments[0];
          area.dispatchEvent(new Event('input'));
          area.blur();""", sql)

    def sql(self, sql):
        self.write(sql)
        self.page.run("document.querySelector('.sql button.primary').click()")
        self.page.wait(".results .panel", 120)

    def cells(self):
        return self.page.run(CELLS)

    def wait_column(self, values, column=0):
        self.page.until(lambda: [row[column] for row in self.cells()] == values, f"the values {values}")

    def filter(self, column, text):
        self.page.type(f"input[aria-label='Filter {column}']", text)
        self.page.keys("Enter")

    def download(self, kind):
        """Returns the bytes of the file."""
        self.page.run("window.saved = null")
        self.page.click(f"={kind}")
        return base64.b64decode(self.page.until(lambda: self.page.run(READ_SAVED), "a file", 120).rpartition(",")[2])

    def press_in_grid(self, key, control=False):
        self.page.run("document.querySelector('.grid table').dispatchEvent(new KeyboardEvent('keydown', {key: arguments[0], ctrlKey: arguments[1]}))",
                      key, control)

    def copy(self):
        """Returns the text that Ctrl+C puts on the clipboard."""
        self.page.run("window.copied = null")
        self.press_in_grid("c", control=True)
        return self.page.until(lambda: self.page.run("return window.copied"), "a copy")

    def assert_quiet(self):
        assert [each for each in self.page.log() if "Failed to load resource" not in each] == []
