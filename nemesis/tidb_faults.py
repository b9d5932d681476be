"""The fault that only TiDB has."""

from typing import cast

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.api.ddl_owner import RESIGN_OWNER, DdlOwners
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.fault import InstantFault
from quorumquake.nemesis.situation import NotApplicable, Situation
from quorumquake.nemesis.targets import FaultParams


class OwnerResign(InstantFault):
    """The TiDB that carries out schema changes resigns, and another one continues its jobs."""

    kind = "owner-resign"
    wording = ("change of the DDL owner", "changes of the DDL owner")
    needs = (RESIGN_OWNER,)
    in_all = False
    first_ns = 3 * SECOND  # before the first kill of a TiDB, after which there may be no owner for a minute
    every_ns = 15 * SECOND

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:  # noqa: ARG002
        """Ask the owner to resign; return that server and the evidence."""
        owners = cast("DdlOwners", situation.faults)
        if (owner := owners.ddl_owner()) is None:
            raise NotApplicable("no TiDB is the DDL owner just now")
        return [owner], await owners.resign_owner(owner)
