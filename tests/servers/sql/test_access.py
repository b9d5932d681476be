"""URLs, passwords, TLS, privileges and the table."""

import asyncio
import json
import re
import sys
import uuid
from urllib.parse import quote

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.sql.cluster import identify
from quorumquake.cluster.sql.store import connect
from quorumquake.harness.config.database_url import password_of, take_password
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from tests.cluster.sim.clients import read_now
from tests.support.beds import SQL
from tests.support.ports import free_port
from tests.support.sql.fixtures import on_database, running
from tests.support.sql.servers import Mariadb, query

pytestmark = pytest.mark.xdist_group("sql")

SECRET = "hunter2"
PASSWORD = f"{SECRET}@/#é"


def new_user(server, **rights):
    url, name = server.new_database(), f"u{uuid.uuid4().hex[:8]}"
    server.add_user(url, name, PASSWORD, **rights)
    return url.replace("root@", f"{name}@")


def reads_through_the_proxy(url):
    return on_database(url, lambda cluster: read_now(cluster.store("a"), [b"a"]), proxy=Proxy()) == {}


@settings(derandomize=True)
@given(st.text("aé@:/#?&=[] '", min_size=1))
def test_a_password_leaves_the_url_however_it_is_written(password):
    public = "postgresql://me@[::1]:5/db?sslmode=require"
    escaped = quote(password, safe="")
    for url in (*(public.replace("@", f":{each}@") for each in (password, escaped)), f"{public}&password={escaped}"):
        take_password(public.replace("@", ":other@"))
        try:
            assert take_password(url) == public
        except UsageError:  # it could also be a host and its query
            assert re.search(r"\?\w+=", password)
            assert escaped not in url
        else:
            assert password_of(public) == password


def test_the_password_is_in_no_file_and_no_message(sql_server, command_line, tmp_path):
    url = new_user(sql_server).replace("@", f":{PASSWORD}@")
    words = ["--time-limit", 1, "--rate", 300, "--save-scenario", "saved.toml", "--format", "json"]
    code, out, err = command_line("run", "counter", "--cluster", url, *words)
    assert code == 0, err
    assert json.loads(out)["cluster"] == url.replace(f":{PASSWORD}", "")
    files = {path.name: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}
    assert {"spec.json", "report.html", "saved.toml"} <= files.keys()
    assert SECRET.encode() not in b"".join([*files.values(), (out + err).encode()])


@pytest.mark.parametrize(
    "words",
    [
        "run bank --cluster postgresql://me:hunter2@127.0.0.1:port/db",
        "run bank --cluster postgresql://me:hunter2/db",
        "run bank --cluster postgresql://127.0.0.1/db?auth_token=hunter2",
        "run bank --cluster mysql://127.0.0.1/db?pwd=hunter2&no=1",
        "run bank mysql://127.0.0.1/db?pwd=hunter2",
        "run bank --cluster postgresql://me:hunter2@127.0.0.1/db?what=a@127.0.0.2",
        "run bank --cluster postgresql://me:hunter2@127.0.0.1/d@127.0.0.2",
        "run append --cluster postgresql://127.0.0.1/db --reader postgresql://me:hunter2@127.0.0.1:port/db",
        "run bank --cluster postgresql://127.0.0.1/db?sslpassword=hunter2",
        "run bank --cluster mysql:/me:hunter2@127.0.0.1/db",
        "run bank mysql://me:hunter2@127.0.0.1/db",
        "run mysql://me:hunter2@127.0.0.1/db",
        "isolation jdbc:mysql://127.0.0.1/db?user=me&password=hunter2",
        "isolation me:hunter2@127.0.0.1/db",
    ],
)
def test_a_wrong_url_is_quoted_without_its_password(words, command_line):
    code, out, err = command_line(*words.split())
    assert (code, out, err.count("\n")) == (2, "", 1)
    assert SECRET not in err


@pytest.mark.parametrize("source", ["environment", "file"])
def test_the_password_comes_from_where_the_usual_client_has_it(sql_server, source, tmp_path, monkeypatch):
    url = new_user(sql_server)
    monkeypatch.setenv("HOME", str(tmp_path))
    with pytest.raises(EnvironmentFailure, match=r"password authentication failed|Access denied"):
        identify(url)
    if source == "environment":
        monkeypatch.setenv({"postgresql": "PGPASSWORD", "mysql": "MYSQL_PWD"}[sql_server.scheme], PASSWORD)
    else:
        (tmp_path / ".my.cnf").write_text(f'!includedir /x\r\n[client]\r\nquick\r\n password = "{PASSWORD}" # mine\r\n')
        (tmp_path / ".pgpass").write_text(f"127.0.0.1:{sql_server.port}:*:*:{PASSWORD}\n")
        (tmp_path / ".pgpass").chmod(0o600)
    assert reads_through_the_proxy(url)


def verify_name_also_through_the_proxy(url):
    assert reads_through_the_proxy(url.replace("127.0.0.1", "localhost"))
    with pytest.raises(EnvironmentFailure, match="certificate"):
        identify(url)


def test_the_name_in_the_certificate_of_postgresql_is_verified(postgresql):
    verify_name_also_through_the_proxy(f"{postgresql.url}?sslmode=verify-full&sslrootcert={postgresql.certificate}")


@SQL
def test_the_name_in_the_certificate_of_mariadb_is_verified():
    with running(Mariadb(tls=True)) as server:
        verify_name_also_through_the_proxy(f"{server.url}?ssl-mode=VERIFY_IDENTITY&ssl-ca={server.certificate}")


def test_required_tls_never_falls_back(mariadb):
    with pytest.raises(EnvironmentFailure, match="offers no TLS"):
        identify(f"{mariadb.url}?ssl-mode=required")


def test_a_server_without_tls_sees_no_broken_handshake(mariadb):
    aborted = "SHOW GLOBAL STATUS LIKE 'Aborted_connects'"
    before = query(mariadb.url, aborted)
    identify(mariadb.new_database())
    assert query(mariadb.url, aborted) == before


@pytest.mark.parametrize("prepares", [False, True])
def test_the_server_prepares_a_statement_once_and_only_on_request(mariadb, prepares):
    async def main(url):
        connection = await connect(url)
        connection.prepares = prepares
        await connection.execute("CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY, v blob)")
        for first in (1, 3):
            await connection.fetch("INSERT INTO t (v) VALUES (%s), (%s)", b"\0'\xff%s", None)
            assert (connection.affected_rows, connection.insert_id) == (2, first)
        rows = await connection.fetch("SELECT v FROM t WHERE id %% 4 = %s", 3)
        [[_, prepared]] = await connection.fetch("SHOW SESSION STATUS LIKE 'Com_stmt_prepare'")
        await connection.close()
        return list(rows), int(prepared)

    assert asyncio.run(main(mariadb.new_database())) == ([(b"\0'\xff%s",)], 2 * prepares)


def test_a_unix_socket_works(postgresql, mariadb):
    assert identify(f"postgresql://root@/test1?host={postgresql.folder}&port={postgresql.port}")[1] == "read-committed"
    assert identify(f"mysql://root@/test1?socket={mariadb.folder}/socket")[1] == "repeatable-read"


@pytest.mark.parametrize(
    ("kind", "table"),
    [
        ("postgresql", "(k text PRIMARY KEY, v text)"),
        ("postgresql", "(k bytea, v bytea)"),
        ("mariadb", "(k varbinary(767) PRIMARY KEY, v longblob, owner int)"),
        ("mariadb", "(k varbinary(767) PRIMARY KEY, v longblob) ENGINE = MyISAM"),
    ],
)
@SQL
def test_another_table_of_that_name_is_refused_and_left_alone(kind, table, request, command_line):
    url = request.getfixturevalue(kind).new_database()
    query(url, f"CREATE TABLE quorumquake_kv {table}", "INSERT INTO quorumquake_kv (k, v) VALUES ('a', 'b')")
    code, _, err = command_line("run", "bank", "--cluster", url)
    assert code == 4
    assert "rename it, or use another database" in err
    assert query(url, "SELECT count(*) FROM quorumquake_kv") == [(1,)]


def test_missing_privileges_are_named_before_the_run(sql_server, command_line):
    url = new_user(sql_server, may_create=False)
    as_root = f"{sql_server.scheme}://root@{url.partition('@')[2]}"
    for step in ("create", "write to"):
        code, _, err = command_line("isolation", url.replace("@", f":{PASSWORD}@"))
        assert code == 4
        assert f"cannot {step} the table quorumquake_kv in {url}" in err
        assert "denied" in err
        assert reads_through_the_proxy(as_root)  # creates the table


@pytest.mark.parametrize("scheme", ["mysql", "postgresql"])
def test_a_missing_server_gets_one_sentence(scheme, command_line):
    url = f"{scheme}://me@127.0.0.1:{free_port()}/db"
    assert command_line("isolation", url) == (4, "", f"quorumquake: cannot connect to {url}: Connection refused\n")


def test_a_missing_driver_gets_one_sentence(command_line, monkeypatch):
    monkeypatch.setitem(sys.modules, "asyncpg", None)
    code, _, err = command_line("isolation", f"postgresql://me@127.0.0.1:{free_port()}/db")
    assert code == 4
    assert " 'asyncpg>=" in err
