"""The warnings about certificates of a node that expire soon, or are not valid yet.

`Certificates` calls `judge`, logs the warnings, and gives the result to the node. A certificate is
*due* for renewal some time before its end. That time is shorter for a certificate with a short
lifetime, which would otherwise always be due. `machine` means the certificate from the cluster's CA
(`tls_cert`), and `company` the one for Redis clients (`client_tls_cert`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime

from eraft import limits
from eraft.net.tls.certificate_chain import Dates, Validity
from eraft.node.auth.tls_expiry import Expiry


def judge(
    machine: Dates, company: Dates | None, postponed_s: Mapping[str, float], now_s: float
) -> Expiry:
    """Return the expiry of `tls_cert` and `client_tls_cert`.

    `postponed_s` maps the name of a setting to the time at which its new file becomes valid. The
    node uses the previous certificate until then.
    """
    ca = machine.chain[-1]
    # The cluster's CA is reported by itself, so it is left out of the certificate's chain.
    in_use = {"tls_cert": machine._replace(chain=machine.chain[:-1] or machine.chain)}
    warnings = [*_of_machine(machine, now_s)]
    end_s = machine.end_s
    if company:
        in_use["client_tls_cert"] = company
        warnings += _of_company(company, now_s)
        end_s = min(end_s, company.end_s)
    warnings += (
        f"{name} is not valid before {_date(it.start_s)}, so others refuse it: check the clock"
        for name, it in in_use.items()
        if it.start_s > now_s
    )
    warnings += (
        f"the new {name} is not valid before {_date(start_s)}: the node keeps the previous one"
        " until then, unless it is restarted"
        for name, start_s in postponed_s.items()
    )
    due_s = tuple((name, min(map(_due_s, it.chain))) for name, it in in_use.items())
    return Expiry(end_s, ca.end_s, tuple(warnings), due_s, ca.lifetime_s)


def _of_machine(dates: Dates, now_s: float) -> Iterator[str]:
    ca = dates.chain[-1]
    is_ca_due = _due_s(ca, limits.CA_WARN_S) < now_s
    if is_ca_due:
        yield (
            f"the cluster's CA {_when([ca], now_s)}, and TLS fails without it:"
            " see `eraft certs --renew-authority`"
        )
    # Renewing helps only a certificate that ends before its CA: a new one would not outlast the CA.
    renewable = [it for it in dates.chain if it.end_s < ca.end_s]
    if due := _due(renewable, now_s):
        yield (
            f"the certificate {_when(due, now_s)}, after which others refuse it:"
            " `eraft certs` makes a new one"
        )


def _of_company(dates: Dates, now_s: float) -> Iterator[str]:
    if due := _due(dates.chain[:1], now_s):
        yield (
            f"client_tls_cert {_when(due, now_s)}, after which clients refuse it:"
            " have its issuer renew it"
        )
    if due := _due(dates.chain[1:], now_s):
        yield (
            f"client_tls_cert has an issuer that {_when(due, now_s)}, after which clients refuse"
            " it, unless they trust that issuer as a root: replace or remove it in the file"
        )


def _due_s(validity: Validity, warn_s: float = limits.CERTIFICATE_WARN_S) -> float:
    """Return from when on the renewal of a certificate is overdue."""
    return validity.end_s - min(warn_s, validity.lifetime_s * limits.CERTIFICATE_WARN_SHARE)


def _due(chain: Sequence[Validity], now_s: float) -> list[Validity]:
    return [it for it in chain if _due_s(it) < now_s]


def _when(due: list[Validity], now_s: float) -> str:
    end_s = min(it.end_s for it in due)
    return f"{'expires' if end_s > now_s else 'HAS EXPIRED'} on {_date(end_s)}"


def _date(time_s: float) -> str:
    return f"{datetime.fromtimestamp(time_s, UTC):%Y-%m-%d at %H:%M} UTC"
