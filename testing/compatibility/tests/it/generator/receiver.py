"""receiver.py HOST PORT: a webhook that refuses the events of one order, and lists those it accepts."""

import http.server
import sys


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        is_refused = b"order-refused" in self.rfile.read(int(self.headers["content-length"]))
        if not is_refused:
            with open(f"logs{self.path}.accepted", "a") as accepted:
                print(f'"{self.headers["webhook-id"]}"', file=accepted)
        self.send_response(400 if is_refused else 204)
        self.end_headers()


http.server.HTTPServer((sys.argv[1], int(sys.argv[2])), Webhook).serve_forever()
