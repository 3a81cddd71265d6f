"""Runs aiosmtpd like a mail provider: with a login, and with STARTTLS on port 587 and TLS on 465."""
import signal
import ssl
import sys

from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Mailbox

address, directory = sys.argv[1:]
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain(directory + "/cert.pem", directory + "/key.pem")
for port, options in {587: {"tls_context": tls}, 465: {"ssl_context": tls, "auth_require_tls": False}}.items():
    Controller(
        Mailbox(f"{directory}/{port}"), hostname=address, port=port, server_hostname="mail", ready_timeout=60,
        auth_required=True, auth_callback=lambda _, user, password: password == b"s3cret", **options,
    ).start()
print("ready", flush=True)
signal.pause()
