"""An HTTP/1.1 connection that costs little, and the same for every system."""

import socket
import ssl
from functools import cache


@cache
def trust(ca: str) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=ca)


class Connection:
    """`headers` has complete lines. With a CA, it uses TLS."""

    def __init__(self, address: str, ca: str, headers: str) -> None:
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if ca:
            self.socket = trust(ca).wrap_socket(self.socket, server_hostname=host)
        self.reader, self.headers = self.socket.makefile("rb"), f"Host: {address}\r\n{headers}"

    def close(self) -> None:
        self.reader.close()
        self.socket.close()

    def send(self, request: str, body: str = "") -> None:
        head = f"{request} HTTP/1.1\r\n{self.headers}Content-Length: {len(body)}\r\n\r\n"
        self.socket.sendall((head + body).encode())

    def head(self) -> tuple[int, dict[bytes, bytes]]:
        status, headers = int(self.reader.readline()[9:12]), {}
        while line := self.reader.readline().rstrip():
            name, _, value = line.partition(b": ")
            headers[name.lower()] = value
        return status, headers

    def chunk(self) -> bytes:
        data = self.reader.read(int(self.reader.readline(), 16))
        self.reader.readline()
        return data

    def receive(self) -> bytes:
        status, self.last = self.head()
        length = self.last.get(b"content-length")
        body = self.reader.read(int(length)) if length else b"".join(iter(self.chunk, b""))
        assert status < 300, f"{status} {body[:500]!r}"
        return body

    def ask(self, request: str, body: str = "") -> bytes:
        self.send(request, body)
        return self.receive()
