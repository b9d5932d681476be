"""A failover of PostgreSQL as the user's own fault."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support.beds import SQL
from tests.support.forked import quorumquake
from tests.support.hosts.bed import wait_for
from tests.support.sql.servers import Postgresql, Standby, find_program, query

pytestmark = SQL

# The standby hears nothing for two seconds, the primary crashes, and the standby takes over.
FAILOVER = """
[faults.failover]
start = '''
receiver=$({standby} -c 'SELECT pid FROM pg_stat_wal_receiver') && kill -STOP "$receiver" && sleep 2 &&
kill -QUIT {primary} && {standby} -c "ALTER SYSTEM SET primary_conninfo = ''" -c 'SELECT pg_reload_conf()' &&
kill -TERM "$receiver" && kill -CONT "$receiver" && {standby} -c 'SELECT pg_promote()'
'''
verify = '''test "$({standby} -c 'SELECT pg_is_in_recovery()')" = f'''
"""


@pytest.mark.parametrize("synchronous", [False, True])
def test_a_failover_loses_commits_unless_the_standby_is_synchronous(tmp_path, synchronous):
    with Postgresql() as primary, Standby(primary) as standby:
        if synchronous:
            query(primary.url, "ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
        wanted = "sync" if synchronous else "async"
        wait_for(lambda: query(primary.url, f"SELECT 1 FROM pg_stat_replication WHERE sync_state = '{wanted}'"))
        psql = f"{find_program('psql')} -XqAt {standby.url}"
        (tmp_path / "hosts.toml").write_text(FAILOVER.format(standby=psql, primary=primary.process.pid))
        url = primary.url.replace(f":{primary.port}/", f":{primary.port},127.0.0.1:{standby.port}/")
        options = (
            "--hosts",
            "hosts.toml",
            "--nemesis",
            "failover",
            "--time-limit",
            "24",
            "--rate",
            "40",
            "--seed",
            "1",
        )
        done = quorumquake(
            "run", "bank", "--cluster", f"{url}?target_session_attrs=read-write", *options, "--details", cwd=tmp_path
        )
    assert done.returncode == (ExitCode.VALID if synchronous else ExitCode.ANOMALY), done.stdout + done.stderr
    assert "failover" in done.stdout
    assert ("lost" in done.stdout) != synchronous
