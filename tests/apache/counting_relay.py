"""A relay that counts the requests that pass through it."""
import contextlib
import socket
import threading


def frames(connection):
    with contextlib.suppress(OSError), connection.makefile("rb") as stream:
        while length := stream.read(4):
            yield length + stream.read(int.from_bytes(length))


class CountingRelay:
    """Stands in front of a node. In the answers, it replaces the address of the node behind `next_relay` with that relay."""

    def __init__(self, node, port, next_relay=None):
        self.node = node
        self.next_relay = next_relay
        self.address = f"127.0.0.1:{port}"
        assert len(self.address) == len(str(node)), "a replaced address must keep the length of the frame"
        self.requests = []
        self.listener = socket.create_server(("127.0.0.1", port))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client, _ = self.listener.accept()
            server = socket.create_connection(self.node.address)
            for connection in client, server:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            for direction in self.forward_requests, self.forward_answers:
                threading.Thread(target=direction, args=(client, server), daemon=True).start()

    def forward_requests(self, client, server):
        for frame in frames(client):
            self.requests.append(frame)
            server.sendall(frame)
        server.shutdown(socket.SHUT_RDWR)

    def forward_answers(self, client, server):
        with contextlib.suppress(OSError):
            for frame in frames(server):
                client.sendall(self.redirected(frame))

    def redirected(self, frame):
        if not self.next_relay:
            return frame
        return frame.replace(str(self.next_relay.node).encode(), self.next_relay.address.encode())
