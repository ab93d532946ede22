"""A connection to the JSON form of etcd's API."""

import base64
import contextlib
import http.client
import json

TIMEOUT_SECONDS = 30
# Their values differ between any two clusters. Whether they are present is still compared.
OWN_FIELDS = {"cluster_id", "member_id", "raft_term"}


class Member:
    """One server. A response is a dictionary with the HTTP status and the decoded body."""

    def __init__(self, url):
        self.url = url
        self.connection = self.connect()

    def call(self, path, request):
        self.send(path, request)
        return self.receive()

    def send(self, path, request):
        self.connection.request("POST", f"/v3/{path}", json.dumps(request).encode())

    def receive(self):
        response = self.connection.getresponse()
        return {"status": response.status, "body": decode(response.read())}

    def catch_up(self):
        """Returns once this member has applied every acknowledged write. Unlike a range, it needs no login."""
        self.connection.request("GET", "/health?exclude=NOSPACE")
        self.connection.getresponse().read()

    def stream(self, path, request):
        """Yields the messages of a stream, on a connection of its own."""
        with contextlib.closing(self.connect()) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(request).encode())
            yield from map(decode, connection.getresponse())

    def connect(self):
        return http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=TIMEOUT_SECONDS)


def encode(data):
    return base64.b64encode(data).decode()


def decode(body):
    try:
        return json.loads(body, object_hook=lambda fields: masked(fields, OWN_FIELDS))
    except ValueError:
        return {"text": body.decode(errors="replace")}


def masked(fields, names):
    return fields | dict.fromkeys(names & fields.keys(), "*")
