"""A real post passes verify_webhook; a changed, old or wrongly signed one does not."""

from __future__ import annotations

import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from carillon import WebhookVerificationError, verify_webhook
from carillon.testing import DevServer

SECRET, OTHER = "whsec_" + "A" * 32, "whsec_" + "B" * 32


def test_verify_webhook(tmp_path: Path) -> None:
    posts = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            posts.append((dict(self.headers.items()), self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

    (tmp_path / "secrets").write_text(f"shop {SECRET}\n")
    with DevServer(args=[f"--webhook-secrets={tmp_path}/secrets"]) as server, server.client("shop") as c:
        with HTTPServer(("127.0.0.1", 0), Receiver) as receiver:
            c.schedule("grün 1", after=0, webhook=f"http://127.0.0.1:{receiver.server_port}/", payload={"n": 1})
            receiver.timeout = 30
            receiver.handle_request()
    headers, body = posts[0]
    post = verify_webhook([OTHER, SECRET], headers, body)
    assert (post.id, post.namespace, post.json(), post.attempt) == ("grün 1", "shop", {"n": 1}, 1)
    for secret, content, now in [(OTHER, body, None), (SECRET, body + b" ", None), (SECRET, body, time.time() + 600)]:
        with pytest.raises(WebhookVerificationError):
            verify_webhook(secret, headers, content, now=now)
