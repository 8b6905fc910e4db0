"""The tables of docs/reference/settings.md, from the declarations of the settings."""

from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS, ClusterSetting
from eraft.metaserver.setting_values import shown
from eraft.node.options import SETTINGS, Setting
from tests.docs import markup
from tests.docs.markup import capitalized, code


def parts() -> dict[str, str]:
    settings = sorted(SETTINGS.items())
    rows = [
        (code(name), capitalized(it.text), _default(name, it), _values(name, it))
        for name, it in settings
    ]
    aliases = [(code(name), code(it.redis.decode())) for name, it in settings if it.redis]
    return {
        "settings": markup.table(("Setting", "Meaning", "Default", "Values"), rows),
        "aliases": markup.table(("Setting", "Name in CONFIG GET"), aliases),
        "shared": markup.table(
            ("Setting", "Meaning", "Default", "Values", "Protocol"),
            (_shared(it) for _, it in sorted(CLUSTER_SETTINGS.items())),
        ),
    }


def _shared(setting: ClusterSetting) -> tuple[str, ...]:
    choices = ("yes", "no") if isinstance(setting.default, bool) else setting.choices
    return (
        code(setting.name.decode()),
        capitalized(setting.text),
        code(shown(setting.default)),
        " or ".join(map(code, choices)),
        str(setting.protocol),
    )


def _default(name: str, setting: Setting) -> str:
    if isinstance(setting.takes, tuple):
        return _amount(name, setting.default)
    return code(str(setting.default).lower())


def _values(name: str, setting: Setting) -> str:
    if isinstance(setting.takes, tuple):
        minimum, maximum = (_amount(name, it) for it in setting.takes)
        return f"{minimum} to {maximum}" + (setting.zero and f", or 0 for {setting.zero}")
    forms = "true|false" if setting.kind is bool else setting.takes
    return " or ".join(map(code, forms.split("|")))


def _amount(name: str, value: float) -> str:
    return markup.size(int(value)) if value and name.endswith("_bytes") else f"{value:.10g}"
