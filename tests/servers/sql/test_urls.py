"""URLs as consoles, ORMs and libpq write them."""

import pytest

from quorumquake.cluster.sql.cluster import identify
from quorumquake.cluster.sql.parameters import parameters_of
from quorumquake.harness.config.database_url import DatabaseUrl, password_of, take_password
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from tests.conftest import checkers_pass
from tests.support.sql.servers import query

pytestmark = pytest.mark.xdist_group("sql")


@pytest.fixture(autouse=True)
def _environment_counts_anew():
    parameters_of.cache_clear()


@pytest.mark.parametrize(
    ("url", "hosts", "password"),
    [
        ("postgresql://me:pw@db/x?application_name=ci@evil", [("db", None)], "pw"),
        ("postgresql://me:p@w@db:1/x?sslmode=require&user=me@evil/x&options=a@b", [("db", 1)], "p@w"),
        ("postgresql://db/x?user=me@evil&password=p@w", [("db", None)], "p@w"),
        ("mysql+pymysql://me@db/x?pwd=pw", [("db", None)], "pw"),
        ("postgresql+psycopg://me:pw@a:1,[::1]:2,c/x", [("a", 1), ("::1", 2), ("c", None)], "pw"),
        ("postgresql:///x?host=a,b&port=1,2&password=pw", [("a", 1), ("b", 2)], "pw"),
        ("postgresql://me:pw@%2Frun%2Fpg/x?port=7", [("/run/pg", 7)], "pw"),
    ],
)
def test_the_password_goes_to_the_host_before_the_query(url, hosts, password):
    public = take_password(url)
    assert (list(DatabaseUrl.parse(public).hosts), password_of(public)) == (hosts, password)
    assert password not in public


@pytest.mark.parametrize(
    ("query", "mode"),
    [
        ("", "preferred"),
        ("ssl_ca=ca.pem&ssl_verify_cert=true&ssl_verify_identity=true", "verify_identity"),
        ("ssl_ca=ca.pem&ssl_verify_cert=false", "verify_ca"),
        ("sslaccept=strict", "verify_identity"),
        ("sslMode=DISABLED&tls=true", "verify_identity"),
        ("sslmode=require&charset=utf8mb4", "required"),
    ],
)
def test_the_strongest_request_for_tls_counts(query, mode):
    assert parameters_of(f"mysql://db/x?{query}".rstrip("?")).of_driver["ssl-mode"] == mode


@pytest.mark.parametrize(
    ("url", "words"),
    [
        ("postgresql://db/x?sslmode=require&channel_binding=require", "use sslmode=verify-full&sslrootcert=system"),
        ("postgresql://db/x?gssencmode=require", "cannot do gssencmode=require"),
        ("postgresql://db/x?require_auth=scram-sha-256", "cannot do require_auth"),
        ("postgresql://db/x?sslrootcert=system&sslmode=require", "needs sslmode=verify-full"),
        ("postgresql://db/x?connect_timeout=soon", "number of seconds"),
        ("postgresql://db/x?target_session_attrs=master", "target_session_attrs"),
        ("mysql://db/x?ssl_cert=mine.pem", "parameter of the URL"),
        ("mysql://db/x?tls=custom", "value of tls"),
    ],
)
def test_what_cannot_be_honoured_is_refused(url, words):
    with pytest.raises(UsageError, match=words):
        parameters_of(url)


def test_channel_binding_in_the_environment_is_not_dropped(monkeypatch):
    monkeypatch.setenv("PGCHANNELBINDING", "require")
    with pytest.raises(UsageError, match="channel_binding=require"):
        parameters_of("postgresql://db/x")


def test_the_certificates_of_the_system_verify_the_name(postgresql, monkeypatch):
    url = f"{postgresql.url}?sslrootcert=system"
    with pytest.raises(EnvironmentFailure, match="certificate"):
        identify(url.replace("127.0.0.1", "localhost"))
    monkeypatch.setenv("SSL_CERT_FILE", str(postgresql.certificate))
    parameters_of.cache_clear()
    assert identify(url.replace("127.0.0.1", "localhost"))
    with pytest.raises(EnvironmentFailure, match="certificate"):
        identify(url)


def test_a_url_of_a_console_works_in_its_schema_and_the_rest_is_named(postgresql, judged):
    plain = postgresql.new_database()
    query(plain, 'CREATE SCHEMA "Shop"')
    more = "schema=Shop&connect_timeout=30&keepalives=1&channel_binding=prefer&application_name=ci@home"
    url = f"{plain.replace('://', '+psycopg://')}?{more}"
    results, _ = judged(workload="counter", cluster=url, time_limit=1, rate=300)
    assert checkers_pass(results)
    assert results.warnings == ["these parameters of the URL are ignored: keepalives, channel_binding"]
    assert query(plain, "SELECT schemaname FROM pg_tables WHERE tablename = 'quorumquake_kv'") == [("Shop",)]
