"""A browser for tests: Selenium, and selectors that find what a user sees. It is Chromium, or Firefox with RQ_BROWSER=firefox."""
import os
import shutil

from selenium import webdriver
from selenium.webdriver.common.keys import Keys

from . import packages
from .wait import until

GECKODRIVER = "geckodriver=0.37.1"  # Debian has none
# Without these Chromium connects to hosts of its maker.
OFFLINE = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic", "--no-first-run",
           "--disable-default-apps", "--disable-features=Translate,OptimizationHints,MediaRouter"]


class Chromium:
    """What WebDriver leaves to each browser."""

    def __init__(self):
        options = webdriver.ChromeOptions()
        options.binary_location = shutil.which("chromium")
        for flag in ("--headless=new", "--disable-gpu", "--hide-scrollbars", *OFFLINE):
            options.add_argument(flag)
        if os.geteuid() == 0:
            options.add_argument("--no-sandbox")  # Chromium refuses to run as root otherwise
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        options.ignore_local_proxy_environment_variables()
        self.driver = webdriver.Chrome(options=options, service=webdriver.ChromeService(shutil.which("chromedriver")))

    def size(self, width, height):
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600})

    def colours(self, scheme):
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]})

    def clear_cache(self):
        self.driver.execute_cdp_cmd("Network.clearBrowserCache", {})

    def take_messages(self):
        return [entry["message"] for entry in self.driver.get_log("browser")]


class Firefox:
    """Like Chromium."""

    def __init__(self):
        options = webdriver.FirefoxOptions()
        options.binary_location = os.path.realpath(shutil.which("firefox-esr"))
        options.add_argument("--headless")
        options.enable_bidi = True
        options.ignore_local_proxy_environment_variables()
        service = webdriver.FirefoxService(f"{packages.conda('geckodriver', [GECKODRIVER])}/geckodriver", service_args=["--allow-system-access"])
        self.driver = webdriver.Firefox(options=options, service=service)
        self.messages = []
        self.driver.script.add_javascript_error_handler(lambda entry: self.messages.append(entry.text))
        self.driver.script.add_console_message_handler(lambda entry: self.messages.append(entry.text))

    def run_in_browser(self, script):
        with self.driver.context(self.driver.CONTEXT_CHROME):
            self.driver.execute_script(script)

    def size(self, width, height):
        self.driver.browsing_context.set_viewport(context=self.driver.current_window_handle, viewport={"width": width, "height": height})

    def colours(self, scheme):
        self.run_in_browser(f"Services.prefs.setIntPref('layout.css.prefers-color-scheme.content-override', {['dark', 'light'].index(scheme)})")

    def clear_cache(self):
        self.run_in_browser("Services.cache2.clear()")

    def take_messages(self):
        taken, self.messages = self.messages, []
        return taken


class Browser:
    """One window. Use as a context manager: the processes and the profile are removed afterwards."""

    def __init__(self):
        self.product = {"chromium": Chromium, "firefox": Firefox}[os.environ.get("RQ_BROWSER", "chromium")]()
        self.driver = self.product.driver
        self.messages = []  # that go() has read, for log()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.driver.quit()

    # ---- the page

    def go(self, url):
        """Chromium aborts its requests when another test adds a network interface. The page is then loaded again."""
        self.driver.get(url)
        for _ in range(5):
            messages = self.product.take_messages()
            self.messages += messages
            if not any("ERR_NETWORK_CHANGED" in message for message in messages):
                return
            self.driver.refresh()

    def run(self, script, *arguments):
        """The value of a function body; a promise is awaited."""
        return self.driver.execute_script(script, *arguments)

    def size(self, width, height):
        self.product.size(width, height)

    def colours(self, scheme):
        self.product.colours(scheme)

    def clear_cache(self):
        self.product.clear_cache()

    def picture(self, path):
        assert self.driver.save_screenshot(path)

    def log(self):
        """Messages of the page since the last call: errors of scripts and of the content security policy."""
        earlier, self.messages = self.messages, []
        return earlier + self.product.take_messages()

    # ---- what a user does. selector: CSS, or "=text" for the innermost visible element with exactly this text

    FIND = """
      const [selector] = arguments;
      const shown = (e) => e.checkVisibility() && e.getClientRects().length;
      const top = [...document.querySelectorAll('dialog[open]')].at(-1) ?? document;
      const found = (selector.startsWith('=')
        ? [...document.querySelectorAll('button,a,label,h1,h2,p,td,th,span,summary')].filter((e) => e.textContent.trim() === selector.slice(1)).reverse()
        : [...document.querySelectorAll(selector)]).filter((e) => top.contains(e));
      return found.find(shown) ?? null;"""

    def find(self, selector):
        return self.run(self.FIND, selector)

    def wait(self, selector, limit_s=10):
        """Waits for the element and returns it."""
        return self.until(lambda: self.find(selector), selector, limit_s)

    def until(self, check, what, limit_s=10):
        return until(check, lambda: f"{what}; the page shows:\n{self.text('body')[:1500]}", limit_s)

    def text(self, selector):
        """Firefox gives a script no result if the page is replaced meanwhile."""
        return self.run("return document.querySelector(arguments[0])?.innerText", selector) or ""

    def wait_text(self, selector, text, limit_s=10):
        self.until(lambda: text in self.text(selector), f"{text!r} in {selector}", limit_s)

    def click(self, selector):
        self.wait(selector).click()

    def type(self, selector, text):
        """Replaces the content of a field."""
        element = self.wait(selector)
        self.run("arguments[0].focus(); arguments[0].select()", element)
        self.keys("Delete")
        element.send_keys(text)

    def type_more(self, text):
        """Appends text to the focused element."""
        self.driver.switch_to.active_element.send_keys(text)

    def fill(self, selector, path):
        """Chooses a file."""
        self.wait(selector).send_keys(path)

    def keys(self, *names):
        """Press the keys together, then release them: keys("Control", "Enter")."""
        keys, actions = [getattr(Keys, name.upper()) for name in names], webdriver.ActionChains(self.driver)
        for key in keys:
            actions.key_down(key)
        for key in reversed(keys):
            actions.key_up(key)
        actions.perform()
