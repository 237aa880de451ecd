"""Prints its URL, then verifies and prints COUNT webhooks. Usage: webhook.py SECRET_FILE COUNT"""

import base64, hmac, json, sys, time
from http.server import BaseHTTPRequestHandler, HTTPServer


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        body, sent = self.rfile.read(int(self.headers["content-length"])), self.headers["webhook-timestamp"]
        signed = f"{self.headers['webhook-id']}.{sent}.".encode() + body
        expected = "v1," + base64.b64encode(hmac.digest(secret, signed, "sha256")).decode()
        is_signed = any(hmac.compare_digest(expected, it) for it in self.headers["webhook-signature"].split())
        is_valid = is_signed and abs(time.time() - int(sent)) < 300
        if is_valid:
            event = json.loads(body)["data"]
            money = event.get("refund", event["payment"])
            print("webhook:", event["type"], money["kind"], money["amount"], money["token"])
        self.send_response_only(204 if is_valid else 401)
        self.end_headers()


with HTTPServer(("127.0.0.1", 0), Webhook) as server:
    server.timeout = 30
    print(f"http://127.0.0.1:{server.server_port}", flush=True)
    secret = base64.b64decode(open(sys.argv[1]).read().strip().removeprefix("whsec_"))
    for _ in range(int(sys.argv[2])):
        server.handle_request()
