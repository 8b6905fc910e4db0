"""A reader of the lessons' page: the keys that they press, and the text that they see."""

import json

from tests.cli.local import wait_until

# The test draws the frames of the animation, so that a busy machine changes no result.
OWN_FRAMES = """{
  let due = null, time = 0;
  window.requestAnimationFrame = (callback) => { due = callback; };
  window.cancelAnimationFrame = () => { due = null; };
  window.watch = (isEnough) => {
    while (due && !isEnough()) {
      const callback = due;
      due = null;
      callback(time = Math.max(time, performance.now()) + 100);
    }
  };
}"""


def visit(browser, address, link, width=1400, height=900):
    """Open a link. Next and Play jump from sentence to sentence, so that nobody has to wait."""
    size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}
    browser.call("Emulation.setDeviceMetricsOverride", **size)
    feature = {"name": "prefers-reduced-motion", "value": "reduce"}
    browser.call("Emulation.setEmulatedMedia", features=[feature])
    with browser.navigating():
        browser.call("Page.navigate", url=f"{address}?{link}")
    wait_until(lambda: now(browser), link)


def press(browser, label):
    """Press the button that a screen reader calls so, with the keyboard."""
    browser.ask(
        "[...document.querySelectorAll('button')].find((it) => it.checkVisibility() &&"
        f" (it.ariaLabel || it.textContent) === {json.dumps(label)}).focus()"
    )
    press_key(browser, "Enter", 13, text="\r")


def press_key(browser, name, code, **more):
    key = {"key": name, "code": name, "windowsVirtualKeyCode": code, **more}
    browser.call("Input.dispatchKeyEvent", type="keyDown", **key)
    browser.call("Input.dispatchKeyEvent", type="keyUp", **key)


def mouse_at(browser, element):
    """Return the arguments of a mouse event in the middle of an element."""
    place = "(({ x, y, width, height }) => [x + width / 2, y + height / 2])"
    x, y = browser.ask(f"{place}({element}.getBoundingClientRect())")
    return {"x": x, "y": y, "button": "left", "clickCount": 1}


def click(browser, element):
    mouse = mouse_at(browser, element)
    browser.call("Input.dispatchMouseEvent", type="mousePressed", **mouse)
    browser.call("Input.dispatchMouseEvent", type="mouseReleased", **mouse)


def now(browser):
    return browser.ask("$('now').textContent")


def shows(browser, text):
    wait_until(lambda: text in now(browser), f"the page says {text}: {now(browser)}")


def fields(browser):
    """Return the fields of the message that the page shows."""
    rows = "[...$('fields').querySelectorAll('tr')].filter((it) => it.checkVisibility())"
    return dict(browser.ask(f"{rows}.map(({{ cells: [a, b] }}) => [a.innerText, b.innerText])"))


class Reader:
    """Does an exercise. A patient reader lets time stop before each click, a hasty one never."""

    def __init__(self, browser, *, patient):
        self.browser, self._patient = browser, patient
        browser.ask(OWN_FRAMES)
        browser.ask("$('speed').value = 2")

    def start_over(self, label):
        """Press a button that loads the scene again."""
        self.browser.ask("void (window.before = run)")
        press(self.browser, label)
        wait_until(lambda: self.browser.ask("run !== before"), label)

    def do(self, *labels):
        """Press these buttons, one after the other."""
        for label in labels:
            press(self.browser, label)
            self._after_click()

    def mend(self, one, other):
        click(self.browser, f"$('ring').querySelector('[data-do=join-{one}-{other}]')")
        self._after_click()

    def choose(self, control, value):
        self.browser.ask(
            "[...document.querySelectorAll('label')]"
            f".filter((it) => it.checkVisibility() && it.innerText.startsWith('{control}'))"
            f".forEach(({{ control }}) => {{ control.value = {value}; control.onchange(); }})"
        )
        self._after_click()

    def _after_click(self):
        self.browser.call("Runtime.evaluate", expression="acting", awaitPromise=True)
        if self._patient:
            self.watch()

    def watch(self, until="false"):
        """Press nothing, until time stops or a condition holds."""
        self.browser.ask(f"watch(() => {until})")

    def leader(self, other_than=0):
        """Watch until another node leads, and return it."""
        found = (
            "[...$('table').tBodies[0].rows]"
            f".findIndex((it, n) => it.className === 'leader' && n + 1 !== {other_than}) + 1"
        )
        self.watch(found)
        return self.browser.ask(found)

    def _in_the_end(self, elements):
        self.watch()
        return self.browser.ask(f"[...{elements}].map((it) => it.textContent)")

    @property
    def answers(self):
        """The answer to each request, such as `OK`."""
        return [it.partition(": ")[2] for it in self._in_the_end("$('requests').children")]

    @property
    def nodes(self):
        """The role, the term and the vote of each node."""
        return dict(enumerate(self._in_the_end("$('table').querySelectorAll('tbody th')"), 1))

    @property
    def values(self):
        """The state machine of each node, such as `x is 1`."""
        return self._in_the_end("$('table').querySelectorAll('td.x')")

    @property
    def story(self):
        """All sentences that the reader has seen."""
        return " ".join(self._in_the_end("$('events').querySelectorAll('li:not([hidden])')"))
