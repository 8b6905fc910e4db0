"""The page, in a real browser, as people use it."""

import pytest

from eraft import limits
from eraft.learn import LESSONS
from tests.cli.local import wait_until
from tests.learn.reader import (
    OWN_FRAMES,
    Reader,
    click,
    fields,
    mouse_at,
    now,
    press,
    press_key,
    shows,
    visit,
)

pytestmark = pytest.mark.system


CODE_IS_WHOLE = """((pre) =>
  pre.scrollWidth <= pre.clientWidth && pre.scrollHeight <= pre.clientHeight
  && pre.querySelector("mark").textContent.includes(run.code.line))($("code").lastChild)"""
# The moments, one after each event, at which a message has no bubble, or it covers something.
COVERED = """run.events.map((it) => it.t + 3).filter((time) => {
  now = Math.min(time, run.until);
  drawRing($("ring"), run, frameAt(now), now);
  const boxes = (name) => [...$("ring").querySelectorAll(name)].map((it) => it.getBBox());
  const bubbles = boxes(".bubble");
  const all = [...bubbles, ...boxes(".body, .label, .group, .request rect")];
  const letters = run.messages.filter((it) => it.word && progress(it, now, run.until) !== null);
  return letters.length !== bubbles.length
    || bubbles.some((a) => all.some((b) => a !== b && overlap(a, b)));
})"""
# The moments at which a part of the logs is outside the window, or has to be scrolled into view.
CUT_OFF = """[0, ...run.events.map((it) => it.t), run.until].filter((time) => {
  now = time;
  told = eventAt(time);
  draw();
  const logs = $("logs");
  return logs.scrollWidth > logs.clientWidth || logs.getBoundingClientRect().bottom > innerHeight;
})"""
MIN_CONTRAST = """Math.min(...numbersTo(TERM_COLOURS).flatMap((term) => {
  const probe = document.body.appendChild(make(`i.${termLook(term)}`));
  const light = (name) => {
    probe.style.color = `var(--${name})`;
    const [r, g, b] = getComputedStyle(probe).color.match(/\\d+/g)
      .map((it) => (it < 11 ? it / 3294.6 : ((it / 255 + 0.055) / 1.055) ** 2.4));
    return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
  };
  return [["ink", "fill"], ["edge", "paper"], ["edge", "on"]]
    .map((pair) => pair.map(light)).map(([a, b]) => Math.max(a / b, b / a));
}))"""


def test_next_goes_through_all_lessons(browser, address):
    visit(browser, address, f"lesson={next(iter(LESSONS))}")
    for name in LESSONS:
        wait_until(lambda: browser.ask("typeof run === 'object' && run.lesson") == name, name)  # noqa: B023
        shows(browser, "Press Next to begin.")
        for text in browser.ask("run.events.map((it) => it.text)"):
            press(browser, "Next")
            assert now(browser) == text
        if name != [*LESSONS][-1]:
            with browser.navigating():
                press(browser, "Next lesson")


@pytest.mark.parametrize("width", [320, 390, 768, 1400])
def test_no_lesson_is_wider_than_the_window(browser, address, width):
    for name in LESSONS:
        visit(browser, address, f"lesson={name}&t=500", width)
        browser.ask("$('code').open = true")
        assert browser.ask("[innerWidth, document.documentElement.scrollWidth]") == [width, width]
        assert browser.ask(CODE_IS_WHOLE), name
        if width == 390:
            assert browser.ask(COVERED) == [], name


def test_a_laptop_shows_all_logs_whole(browser, address):
    for name in LESSONS:
        visit(browser, address, f"lesson={name}", 1366, 768)
        assert browser.ask(CUT_OFF) == [], name
        assert browser.ask(COVERED) == [], name


def test_a_laptop_shows_the_long_text_of_figure_8_with_its_exercise(browser, address):
    visit(browser, address, "lesson=majority-not-committed", 1366, 768)
    assert browser.ask("$('lesson-text').getBoundingClientRect().bottom") <= 768


@pytest.mark.parametrize("name", ["majority-not-committed", "members", "buckets"])
def test_the_logs_also_fit_below_the_toolbars_of_a_laptop_s_browser(browser, address, name):
    visit(browser, address, f"lesson={name}", 1366, 650)
    assert browser.ask(CUT_OFF) == []


@pytest.mark.parametrize("name", ["members", "buckets"])
def test_a_phone_shows_the_sentence_the_picture_and_all_logs_together(browser, address, name):
    visit(browser, address, f"lesson={name}", 390)
    phone = {"width": 390, "height": 700, "deviceScaleFactor": 1, "mobile": True}
    browser.call("Emulation.setDeviceMetricsOverride", **phone)
    wait_until(lambda: browser.ask("innerHeight") == 700, "the window is that of a phone")
    press(browser, "Next")
    edges = browser.ask(
        "['now', 'ring', 'logs', 'time'].map((it) => $(it).getBoundingClientRect())"
        ".flatMap(({ top, bottom }) => [top, bottom]).map(Math.round)"
    )
    assert [0, *edges, 700] == sorted([0, *edges, 700])


def test_entries_stand_below_their_numbers_in_the_colours_of_their_terms(browser, address):
    visit(browser, address, "lesson=logs-disagree&t=700")
    entries = browser.ask(
        "[...document.querySelectorAll('.entry')].map((it) => [it.firstChild.textContent,"
        " getComputedStyle(it).borderColor])"
    )
    assert len({*map(tuple, entries)}) == len({colour for _, colour in entries}) == 2
    visit(browser, address, "lesson=snapshots&t=600")
    left = (
        "[...$('table').querySelectorAll('td, th')].filter((it) => {}).map((it) => it.offsetLeft)"
    )
    column = browser.ask(left.format("it.textContent === '4'"))
    assert browser.ask(left.format("it.textContent.includes('x=3')")) == column * 3


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_the_colours_of_terms_have_the_contrast_that_text_needs(browser, address, scheme):
    visit(browser, address, "lesson=log")
    browser.resize(1400, scheme)
    assert browser.ask(MIN_CONTRAST) >= 4.5  # WCAG 2, level AA


def test_the_picture_has_the_client_and_its_answers(browser, address):
    cards = "[...document.querySelectorAll('.request')].map((it) => it.textContent)"
    visit(browser, address, "lesson=crash&t=190")
    assert browser.ask(cards) == ["x=1 → node 1✓ OK", "x=2 → node 1… waits"]
    press(browser, "Next")
    assert browser.ask(cards)[1] == "x=2 → node 1? no answer"
    assert browser.ask("$('requests').lastChild.textContent") == "x=2 to node 1: no answer"


def test_a_log_is_compacted_without_a_mouse(browser, address):
    visit(browser, address, "lesson=first-write&t=100")
    browser.ask(OWN_FRAMES)
    browser.ask("$('network').open = true")
    press(browser, "Compact log 1")
    shows(browser, "Node 1 compacts its log up to entry 2.")


def test_in_a_narrow_window_people_read_first_and_then_see_what_happens(browser, address):
    visit(browser, address, "lesson=majority-not-committed", 390)
    top = "$({!r}).getBoundingClientRect().top"
    assert browser.ask(f"{top.format('text')} < {top.format('ring')}")
    press(browser, "Next")
    assert browser.ask("$('now').getBoundingClientRect().bottom < $('time').offsetTop")
    browser.ask("scrollTo(0, 700)")
    press(browser, "Next")
    assert browser.ask("scrollY") == 700


def test_in_a_narrow_window_nothing_lies_over_what_people_use(browser, address):
    visit(browser, address, "lesson=majority-not-committed&t=500", 320)
    browser.ask("$('events').firstChild.firstChild.focus()")
    places = browser.ask(
        "[$('now'), document.activeElement, $('time')].map((it) => it.getBoundingClientRect())"
        ".flatMap(({ top, bottom }) => [top, bottom])"
    )
    assert places == sorted(places)
    assert places[0] >= 0


def test_the_browser_s_back_undoes_a_click(browser, address):
    visit(browser, address, "lesson=log&t=100")
    browser.ask(OWN_FRAMES)
    press(browser, "Stop: node 2")
    shows(browser, "Node 2 crashes.")
    assert browser.ask("document.activeElement.ariaLabel") == "Start: node 2"
    press(browser, "Start: node 2")
    shows(browser, "Node 2 starts again")
    browser.ask("history.back()")
    shows(browser, "Node 2 crashes.")
    browser.ask("history.back()")
    wait_until(lambda: "do=" not in browser.ask("location.search"), "no click is left")
    shows(browser, "Nodes 2 and 3 learn that x=1 is committed.")


def test_the_focus_stays_on_the_page_after_starting_over(browser, address):
    visit(browser, address, "lesson=log&do=5-stop-1")
    press(browser, "Start over")
    wait_until(lambda: browser.ask("document.activeElement.id") == "next", "Next has the focus")


def test_a_link_is_cut_and_a_message_held_back_without_a_mouse(browser, address):
    visit(browser, address, "lesson=log&t=20")
    browser.ask("$('network').open = true; draw()")
    browser.ask(OWN_FRAMES)
    press(browser, "Inspect AppendEntries “x=1” from node 1 to node 2")
    press(browser, "Hold it back")
    wait_until(lambda: browser.ask("document.querySelector('.letter.held') !== null"), "it is held")
    press(browser, "Cut the link between nodes 1 and 3")
    shows(browser, "The link between nodes 1 and 3 fails.")


def test_a_click_on_a_message_that_moves_pauses_and_shows_its_fields(browser, address):
    visit(browser, address, "lesson=log&t=31")
    browser.call("Emulation.setEmulatedMedia", features=[])
    mouse = mouse_at(browser, "document.querySelector('.letter')")
    browser.call("Input.dispatchMouseEvent", type="mousePressed", **mouse)
    press(browser, "Play")  # only now: on a busy machine the message would be gone before the press
    wait_until(lambda: browser.ask("now") > 41, "it moves on")
    browser.call("Input.dispatchMouseEvent", type="mouseReleased", **mouse)
    assert browser.ask("[now, going]") == [31, ""]
    assert fields(browser) == {
        "term": "1",
        "leaderId": "1",
        "prevLogIndex": "1",
        "prevLogTerm": "1",
        "entries": "2: x=1 (term 1)",
        "leaderCommit": "1",
    }
    press_key(browser, "Escape", 27)
    assert fields(browser) == {}


def test_a_heartbeat_has_fields_too(browser, address):
    visit(browser, address, "lesson=log&t=85")
    click(browser, "document.querySelector('.beat')")
    assert fields(browser) == {"term": "1", "leaderId": "1", "leaderCommit": "2"}
    assert "an AppendEntries without entries" in browser.text


def test_a_bucket_moves_back_to_where_it_was(browser, address):
    visit(browser, address, "lesson=buckets&t=800")
    browser.ask(OWN_FRAMES)
    assert "Move bucket 16287 to group 2" not in browser.ask("$('buckets').innerHTML")
    press(browser, "Move bucket 16287 to group 1")
    shows(browser, "An operator wants bucket 16287")
    seen = []
    for _ in range(5):
        press(browser, "Next")
        seen.append(browser.ask("[1, 2].map((it) => $('buckets').rows[it].cells[4].innerText)"))
    assert seen == [
        ["importing", "owned"],
        ["importing", "exporting"],
        ["importing", "exporting"],
        ["importing", "frozen"],
        ["owned", "frozen"],
    ]


@pytest.mark.parametrize("name", ["log", "buckets"])
def test_a_screen_reader_has_a_name_for_each_part(browser, address, name):
    visit(browser, address, f"lesson={name}&t=520")
    browser.ask("$('network').open = $('code').open = true")
    parts = {"button", "combobox", "main", "region", "slider", "table"}
    names = {}
    for node in browser.call("Accessibility.getFullAXTree")["nodes"]:
        if not node["ignored"] and node["role"]["value"] in parts:
            names.setdefault(node["role"]["value"], []).append(node["name"]["value"])
    assert names.keys() == parts
    assert all(all(found) for found in names.values())
    assert names["table"][-1] == "Nodes"
    assert len({*names["button"]}) == len(names["button"])


def test_time_ends_at_the_limit(browser, address):
    visit(browser, address, f"lesson=log&do=10-write-1&t={limits.LEARN_MS - 1}")
    assert browser.ask("Math.round(now)") == limits.LEARN_MS - 1
    for _ in range(2):
        press(browser, "Play")
        wait_until(lambda: browser.ask(f"now === {limits.LEARN_MS} && !going"), "it stops")
    shows(browser, "This is the end")


def test_the_page_says_when_there_are_too_many_clicks(browser, address):
    link = f"lesson=log&t=10&do={'.'.join(['5-read-1'] * limits.LEARN_CLICKS)}"
    visit(browser, address, link)
    press(browser, "Stop: node 1")
    shows(browser, "too many clicks")
    assert browser.ask("location.search") == f"?{link}"


def test_a_link_that_does_not_work_says_why(browser, address):
    browser.call("Page.navigate", url=f"{address}?lesson=lag")
    wait_until(lambda: "did you mean log" in browser.text, "the page says why")


def test_in_a_narrow_window_people_see_what_is_wrong(browser, address):
    visit(browser, address, "lesson=log&t=500&seed=999999", 390)
    press(browser, "Other random times")
    wait_until(lambda: "seed=1000000 is not" in browser.text, "the page says why")
    assert browser.ask("$('note').getBoundingClientRect().top") >= 0


def test_a_click_at_an_earlier_moment_replaces_the_later_clicks(browser, address):
    visit(browser, address, "lesson=log&do=5-read-1.300-stop-2&t=100")
    Reader(browser, patient=False).do("Write: node 1")
    assert browser.ask("query().get('do')") == "5-read-1.100-write-1"


def test_starting_over_ends_the_note_about_another_version(browser, address):
    visit(browser, address, "lesson=log&do=5-stop-1&version=0.7.0")
    Reader(browser, patient=False).start_over("Start over")
    assert "This link was made by eraft" not in browser.text


def test_a_link_that_does_not_work_leads_to_the_first_lesson(browser, address):
    browser.call("Page.navigate", url=f"{address}?lesson=lag")
    wait_until(lambda: "did you mean log" in browser.text, "the page says why")
    assert not browser.ask("$('next').checkVisibility()")
    with browser.navigating():
        click(browser, "$('note').querySelector('a')")
    shows(browser, "Press Next to begin.")


def test_a_late_answer_for_an_earlier_address_is_dropped(browser, address):
    visit(browser, address, "lesson=log&do=5-stop-2")
    late = "{ const late = open(); remember({ do: '' }); late }"
    found = browser.call("Runtime.evaluate", expression=late, awaitPromise=True)
    assert found["result"]["value"] is False
