"""The options that ``lab`` takes."""

from dataclasses import replace
from typing import Final

from quorumquake.harness.config.command_options import OF_DISASTERS, PAGE
from quorumquake.harness.config.options import KUBERNETES, RUN, SERVERS

LAB_PAGE: Final = frozendict({name: PAGE[name] for name in ("port", "metrics")})
# What plans faults in advance, and what is for Kubernetes or for other systems.
NOT_IN_LAB: Final = frozenset((
    *("nemesis-interval", "drill", "failure-time", "two-sites", "upgrade-to", *OF_DISASTERS, *KUBERNETES),
    *("isolation", "reader", "steady", "target", "mapping", "trace-url"),
))
OF_LAB: Final = frozendict({name: option for name, option in (RUN | SERVERS).items() if name not in NOT_IN_LAB}) | {
    "cluster": replace(
        RUN["cluster"],
        type=RUN["cluster"].type._replace(metavar="sim|docker[:NAME]|pd://HOST:PORT"),
        help="The cluster: simulated, in Docker, or running at pd://.",
    ),
    "nemesis": replace(
        RUN["nemesis"], help="Also prepare these faults, which change settings. With --hosts: all that you allow."
    ),
    "time-limit": replace(RUN["time-limit"], help="How long the lab can last, by the cluster's clock. [default: 4h]"),
    "rate": replace(RUN["rate"], help="Operations per second at first; for payments, the same as --payments."),
}
