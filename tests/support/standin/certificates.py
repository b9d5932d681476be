"""A CA for tests, and the certificates that it signs."""

import ipaddress
import subprocess
from pathlib import Path

from quorumquake.cluster.tikv.access import Access
from tests.support.needs import need_program

_NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
_SETTINGS = """
[ca]
default_ca = own
[own]
database = issued.txt
new_certs_dir = .
certificate = ca.crt
private_key = ca.key
default_md = sha256
rand_serial = yes
unique_subject = no
copy_extensions = copy
policy = policy
[policy]
commonName = supplied
"""


class Authority:
    """A new CA in a folder: ``ca.crt``, and ``NAME.crt`` and ``NAME.key`` of each certificate.

    Every user can read the files, so servers in containers or with an account of their own can use the folder.
    """

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.cacert = str(folder / "ca.crt")
        (folder / "ca.cnf").write_text(_SETTINGS)
        (folder / "issued.txt").touch()
        self._openssl("req", "-x509", *_NEW_KEY, "-subj", f"/CN={folder.name}", "-keyout", "ca.key", "-out", "ca.crt")

    def issue(self, name: str, *hosts: str, years: tuple[int, int] = (2020, 2099)) -> Access:
        """Sign a certificate for a client, and for a server at these addresses and names; return its files."""
        names = ",".join(f"{'IP' if _is_address(host) else 'DNS'}:{host}" for host in hosts or (name,))
        uses = ("-addext", f"subjectAltName={names}", "-addext", "extendedKeyUsage=serverAuth,clientAuth")
        cert, key = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        self._openssl("req", "-new", *_NEW_KEY, "-subj", f"/CN={name}", *uses, "-keyout", key.name, "-out", "new.csr")
        dates = ("-startdate", f"{years[0]}0101000000Z", "-enddate", f"{years[1]}0101000000Z")
        self._openssl("ca", "-batch", "-notext", "-config", "ca.cnf", *dates, "-in", "new.csr", "-out", cert.name)
        key.chmod(0o644)
        return Access(self.cacert, str(cert), str(key))

    def _openssl(self, *words: str) -> None:
        subprocess.run([need_program("openssl"), *words], cwd=self.folder, check=True, capture_output=True)


def security_table(role: str, files: Access) -> str:
    """Return ``[security]`` for the configuration of ``pd`` or ``tikv``. PD's URLs must then begin with https."""
    ca = "cacert-path" if role == "pd" else "ca-path"
    return f'[security]\n{ca} = "{files.cacert}"\ncert-path = "{files.cert}"\nkey-path = "{files.key}"\n'


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
