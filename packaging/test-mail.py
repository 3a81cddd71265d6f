"""The mail server of test-internet.sh: test-mail.py ADDRESS DIRECTORY

It needs STARTTLS and the tutorial's account, and appends the subject and text of each message to DIRECTORY/mail.
"""

import email
import email.policy
import signal
import ssl
import sys

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

address, directory = sys.argv[1:]


class Mailbox:
    async def handle_DATA(self, server, session, envelope):
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        with open(f"{directory}/mail", "a", encoding="utf-8") as mail:
            print(f"Subject: {message['Subject']}\n\n{message.get_content()}", file=mail)
        return "250 OK"


def authenticate(server, session, envelope, mechanism, account):
    return AuthResult(success=(account.login, account.password) == (b"shop", b"PASSWORD"), handled=False)


tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain(f"{directory}/cert.pem", f"{directory}/key.pem")
Controller(
    Mailbox(), hostname=address, port=587, server_hostname="mail.example.com", ready_timeout=60,
    tls_context=tls, require_starttls=True, authenticator=authenticate, auth_required=True,
).start()
signal.pause()
