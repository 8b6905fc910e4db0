"""docs/reference/settings.md has what is declared of the settings and the metrics."""

from tests.docs import reference_page


def test_the_page_is_that_of_the_declarations() -> None:
    assert reference_page.PAGE.read_text() == reference_page.page(), (
        "run: python -m tests.docs.reference_page"
    )
