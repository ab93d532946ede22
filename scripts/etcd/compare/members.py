"""A connection to the JSON form of etcd's API."""

import base64
import contextlib
import http.client
import json
import socket

TIMEOUT_SECONDS = 30
# Their values differ between any two clusters. Whether they are present is still compared.
OWN_FIELDS = {"cluster_id", "member_id", "raft_term"}


class Member:
    """One server. A response is a dictionary with the HTTP status and the decoded body."""

    def __init__(self, url):
        self.url = url
        self.address = url.removeprefix("http://")
        host, port = self.address.split(":")
        # Not http.client, which takes more time for a request than the servers do.
        self.socket = socket.create_connection((host, port), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def call(self, path, request):
        self.send(path, request)
        return self.receive()

    def send(self, path, request):
        self.request(f"POST /v3/{path}", json.dumps(request))

    def request(self, line, body=""):
        head = f"{line} HTTP/1.1\r\nHost: {self.address}\r\nContent-Length: {len(body)}\r\n\r\n"
        self.socket.sendall((head + body).encode())

    def receive(self):
        status = self.input.readline()
        if not status:
            raise ConnectionError(f"{self.url} has closed the connection")
        length = self.read_fields().get(b"content-length")
        body = self.input.read(int(length)) if length else b"".join(self.read_chunks())
        return {"status": int(status.split()[1]), "body": decode(body)}

    def read_fields(self):
        """Headers or trailers, in lower case."""
        return dict(line.split(b":", 1) for line in iter(lambda: self.input.readline().strip().lower(), b""))

    def read_chunks(self):
        while length := int(self.input.readline(), 16):
            yield self.input.read(length + 2)[:-2]
        self.read_fields()

    def catch_up(self):
        """Returns once this member has applied every acknowledged write. Unlike a range, it needs no login."""
        self.request("GET /health?exclude=NOSPACE")
        self.receive()

    def stream(self, path, request):
        """Yields the messages of a stream, on a connection of its own."""
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(request).encode())
            yield from map(decode, connection.getresponse())


def encode(data):
    return base64.b64encode(data).decode()


def decode(body):
    try:
        return DECODER.decode(body.decode())
    except ValueError:
        return {"text": body.decode(errors="replace")}


def masked(fields, names):
    # Errors repeat their message in a second field up to etcd 3.5, and clients of that time read this one.
    if "message" in fields and fields.get("error") == fields["message"]:
        del fields["error"]
    return fields if names.isdisjoint(fields) else fields | dict.fromkeys(names & fields.keys(), "*")


DECODER = json.JSONDecoder(object_hook=lambda fields: masked(fields, OWN_FIELDS))
