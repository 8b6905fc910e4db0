"""SVG bar charts."""

from xml.etree import ElementTree

from eraft.tools.bench.chart import Panel, draw

SVG = "{http://www.w3.org/2000/svg}"


def test_bars_are_as_long_as_their_measurements() -> None:
    panels = [Panel("A & B", [("one", 50.0), ("two", 2000.0)]), Panel("nothing", [("x", 0.0)])]
    root = ElementTree.fromstring(draw("<title>", panels))
    texts = [text.text for text in root.iter(f"{SVG}text")]
    assert texts == ["<title>", "A & B", "one", "50", "two", "2,000", "nothing", "x", "0"]
    one, two, none = (float(it.get("width", "")) for it in list(root.iter(f"{SVG}rect"))[1:])
    assert (round(two / one), none) == (40, 0)


def test_a_label_has_its_colour_in_every_panel_and_notes_come_last() -> None:
    panels = [Panel("", [("one", 1.0), ("two", 1.0)]), Panel("", [("two", 1.0)])]
    root = ElementTree.fromstring(draw("", panels, ["a < b"]))
    one, two, two_again = (it.get("fill") for it in list(root.iter(f"{SVG}rect"))[1:])
    assert one != two == two_again
    assert list(root.iter(f"{SVG}text"))[-1].text == "a < b"
