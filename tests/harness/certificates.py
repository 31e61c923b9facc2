"""Certificates for tests, made with the openssl command."""
import os
import ssl
import subprocess


class Certificates:
    """A CA and what it signs, in files of a directory."""

    def __init__(self, folder):
        self.folder = folder
        self.ca = self.make("ca")
        self.strange = self.make("strange")

    def path(self, name):
        return os.path.join(self.folder, name + ".pem"), os.path.join(self.folder, name + ".key")

    def make(self, name, issuer=None, common_name=None, names="DNS:localhost,IP:127.0.0.1", usage=None, days=2):
        """Without an issuer or without names, it is a CA."""
        cert, key = self.path(name)
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", str(days),
                   "-keyout", key, "-out", cert, "-subj", f"/CN={common_name or name}"]
        if issuer:
            command += ["-CA", issuer[0], "-CAkey", issuer[1]]
        if issuer and names:
            command += ["-addext", f"subjectAltName={names}", "-addext", "basicConstraints=critical,CA:FALSE"]
        else:  # Python refuses a CA without this extension
            command += ["-addext", "keyUsage=critical,digitalSignature,keyCertSign,cRLSign"]
        if usage:
            command += ["-addext", f"extendedKeyUsage={usage}"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"openssl: {done.stderr}"
        return cert, key

    def expired(self, name, common_name):
        """A certificate of the test CA for localhost that expired in 2021."""
        cert, key = self.path(name)
        folder = os.path.join(self.folder, name + ".ca")
        os.mkdir(folder)
        config = os.path.join(folder, "ca.cnf")
        with open(config, "w", encoding="ascii") as f:
            f.write(f"[ca]\ndefault_ca=d\n[d]\nnew_certs_dir={folder}\ndatabase={folder}/index\nrand_serial=yes\ndefault_md=sha256\n"
                    "policy=p\nx509_extensions=x\n[p]\ncommonName=supplied\n[x]\nsubjectAltName=DNS:localhost,IP:127.0.0.1\n")
        open(os.path.join(folder, "index"), "w", encoding="ascii").close()
        request = os.path.join(folder, "request.pem")
        for command in (["req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", key, "-out", request,
                         "-subj", f"/CN={common_name}"],
                        ["ca", "-batch", "-config", config, "-cert", self.ca[0], "-keyfile", self.ca[1], "-in", request, "-out", cert,
                         "-notext", "-startdate", "20200101000000Z", "-enddate", "20210101000000Z"]):
            done = subprocess.run(["openssl", *command], capture_output=True, text=True, check=False)
            assert done.returncode == 0, f"openssl: {done.stderr}"
        return cert, key

    def client(self, shown=None, ca=None):
        """What a client needs to trust the test CA and optionally present a certificate."""
        context = ssl.create_default_context(cafile=(ca or self.ca)[0])
        if shown:
            context.load_cert_chain(*shown)
        return context
