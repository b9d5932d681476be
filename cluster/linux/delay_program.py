"""A program that holds back the packets in the queues of netfilter (NFQUEUE): those in queue N for N milliseconds.

It runs in the network of a node, with nothing but the standard library, and connects to the harness at the address and
the port in its arguments. The harness sends a line with the number of each queue, and the program answers 0 or an
errno. It ends with this connection, and so with the harness.

The messages are those of the kernel's ``linux/netfilter/nfnetlink_queue.h``.
"""

import contextlib
import os
import select
import socket
import struct
import sys
import time
from collections import deque

_NETLINK_NETFILTER = 12
_SOL_NETLINK = 270
_NO_ENOBUFS = 5
_SO_RCVBUFFORCE = 33
_ERROR, _PACKET, _CONFIG, _VERDICT_BATCH = 2, 0x300, 0x302, 0x303  # types of messages
_REQUEST = 1
_ACK = 4
_COMMAND, _PARAMETERS, _LENGTH, _MASK, _FLAGS = range(1, 6)  # attributes of a configuration
_PACKET_ID, _VERDICT = 1, 2  # attributes of a packet and of a verdict
_BIND = 1
_COPY_NO_DATA = 1
_ACCEPT = 1
_FAIL_OPEN, _GSO = 1, 4  # a full queue lets packets pass; large packets stay whole
_MOST_PACKETS = 20_000
_BUFFER = 1 << 23

_HEADER = struct.Struct("=IHHII")  # length, type, flags, sequence number, port
_ATTRIBUTE = struct.Struct("=HH")  # length, type


def _message(kind: int, flags: int, queue: int, attributes: dict[int, bytes]) -> bytes:
    body = struct.pack("!BBH", socket.AF_UNSPEC, 0, queue)
    for name, value in attributes.items():
        body += _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), name) + value + bytes(-len(value) % 4)
    return _HEADER.pack(_HEADER.size + len(body), kind, flags, 0, 0) + body


def _packet_id(message: bytes) -> bytes:
    at = _HEADER.size + 4
    while True:
        length, name = _ATTRIBUTE.unpack_from(message, at)
        if name == _PACKET_ID:
            return message[at + _ATTRIBUTE.size : at + _ATTRIBUTE.size + 4]
        at += length + -length % 4


class PacketQueue:
    """One queue of the kernel. All its packets wait equally long, so they keep their order.

    Attributes:
        held: when each packet is due, and its id.
    """

    def __init__(self, number: int) -> None:
        self._number = number
        self.held: deque[tuple[float, bytes]] = deque()
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER)
        self._socket.setsockopt(_SOL_NETLINK, _NO_ENOBUFS, 1)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER)
        with contextlib.suppress(PermissionError):
            self._socket.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER)
        flags = struct.pack("!I", _FAIL_OPEN | _GSO)
        settings = {
            _COMMAND: struct.pack("!BxH", _BIND, socket.AF_INET),
            _PARAMETERS: struct.pack("!IB", 0, _COPY_NO_DATA),
            _LENGTH: struct.pack("!I", _MOST_PACKETS),
            _MASK: flags,
            _FLAGS: flags,
        }
        self._socket.send(_message(_CONFIG, _REQUEST | _ACK, number, settings))
        while (error := self._take()) is None:
            pass
        if error:
            raise OSError(error, os.strerror(error))
        self._socket.setblocking(False)

    def fileno(self) -> int:
        """Return the descriptor of the queue's socket, so that ``select`` can wait for it."""
        return self._socket.fileno()

    def _take(self) -> int | None:
        """Read one netlink message; if it announces a packet, record when to release that packet.

        If the message answers one of our requests, return its errno (0 for success); else return None.
        """
        message = self._socket.recv(4096)
        kind = _HEADER.unpack_from(message)[1]
        if kind == _PACKET:
            self.held.append((time.monotonic() + self._number / 1000, _packet_id(message)))
        return -struct.unpack_from("=i", message, _HEADER.size)[0] if kind == _ERROR else None

    def receive(self) -> None:
        """Read up to 256 newly queued packets from the kernel without blocking, and record when to release each."""
        with contextlib.suppress(BlockingIOError):
            for _ in range(256):  # then others may be due
                self._take()

    def release(self) -> None:
        """Tell the kernel, in one message, to deliver all held packets whose delay has passed."""
        now = time.monotonic()
        last = b""
        while self.held and self.held[0][0] <= now:
            last = self.held.popleft()[1]
        if last:
            verdict = {_VERDICT: struct.pack("!I", _ACCEPT) + last}
            self._socket.send(_message(_VERDICT_BATCH, _REQUEST, self._number, verdict))


def serve(harness: socket.socket) -> None:
    """Delay packets until the harness closes the connection."""
    queues: list[PacketQueue] = []
    orders = harness.makefile("rb", buffering=0)
    while True:
        due = min((queue.held[0][0] for queue in queues if queue.held), default=None)
        wait_s = None if due is None else max(0.0, due - time.monotonic())
        ready = select.select([harness, *queues], [], [], wait_s)[0]
        for queue in queues:
            if queue in ready:
                queue.receive()
            queue.release()
        if harness in ready:
            if not (line := orders.readline()):
                return
            error = 0
            try:
                queues.append(PacketQueue(int(line)))
            except OSError as refusal:
                error = refusal.errno or -1
            harness.sendall(b"%d\n" % error)


def main(address: str, port: str) -> None:
    """Connect to the harness, then fork and delay packets in the background, so that the starting command ends."""
    harness = socket.create_connection((address, int(port)), source_address=(address, 0))
    if os.fork():
        return
    os.setsid()
    nothing = os.open(os.devnull, os.O_RDWR)
    for number in range(3):
        os.dup2(nothing, number)
    with contextlib.suppress(OSError):  # on a busy machine, waiting for a processor would add to the delay
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
        os.setpriority(os.PRIO_PROCESS, 0, -10)
    serve(harness)


if __name__ == "__main__":
    main(*sys.argv[-2:])
