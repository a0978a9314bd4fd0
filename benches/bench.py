"""What the benchmarks share: the interop suite, which starts brokers and clients, what a process costs, and a few requests as bytes."""
import os, platform, re, socket, struct, subprocess, sys, time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../tests/interop"))
import harness as interop

TICKS = os.sysconf("SC_CLK_TCK")
# Apache Kafka's single node does not sync, so ottla's must not either. `sole-replica` measures the syncs.
NEVER_FLUSH = 2**63 - 1
NO_SYNCS = f"log.flush.interval.messages={NEVER_FLUSH}"
interop.Ottla.defaults += (NO_SYNCS,)


def cpu_seconds(pid):
    fields = open(f"/proc/{pid}/stat").read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / TICKS


def memory_mb(pid):
    for line in open(f"/proc/{pid}/status"):
        if line.startswith("VmRSS"):
            return int(line.split()[1]) / 1024


def held_mb(kind, pid):
    """Memory that is in use: a Java process keeps what it once had, so there it is what lives on its heap after a collection."""
    if kind != "apache":
        return memory_mb(pid)
    jcmd = lambda *words: subprocess.run(["jcmd", str(pid), *words], capture_output=True, text=True, check=True).stdout
    jcmd("GC.run")
    return int(re.search(r"used (\d+)K", jcmd("GC.heap_info"))[1]) / 1024


def settle():
    """Writes all files to the disk and frees the memory that holds them, so that each load finds the same machine. Otherwise a load waits for the disk on behalf of
    the one before it; and a virtual machine that gives free memory back to its host pays up to 15 CPU seconds for each GB that it then uses again. Needs root."""
    os.sync()
    try:
        with open("/proc/sys/vm/drop_caches", "w") as drop:
            drop.write("1")
    except PermissionError:
        pass


def machine():
    model = next((line.split(":", 1)[1].strip() for line in open("/proc/cpuinfo") if line.startswith("model name")), platform.machine())
    memory = int(open("/proc/meminfo").readline().split()[1]) / 1048576
    # BBR can double the cost of a fetch; see docs/internals/benchmarks.md.
    congestion_control = open("/proc/sys/net/ipv4/tcp_congestion_control").read().strip()
    return f"{os.cpu_count()} cores of {model}, {memory:.0f} GiB, Linux {platform.release()}, TCP with {congestion_control}"


def suite_of(options):
    """Returns a suite for `--bin` and, if the script has that option, `--work`."""
    return interop.Suite(interop.Options(bin=options.bin, work=getattr(options, "work", None)))


# ---------------------------------------------------------------- the wire, as little of it as is needed
class Connection:
    def __init__(self, port, timeout=120):
        self.socket = socket.create_connection(("127.0.0.1", port), 1)
        self.socket.settimeout(timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def exactly(self, n):
        data = bytearray()
        while len(data) < n:
            piece = self.socket.recv(min(n - len(data), 1 << 20))
            if not piece:
                raise OSError("closed")
            data += piece
        return bytes(data)

    def send(self, key, version, body):
        header = struct.pack(">hhih", key, version, 1, 1) + b"b"
        self.socket.sendall(struct.pack(">i", len(header) + len(body)) + header + body)

    def receive(self):
        return self.exactly(struct.unpack(">i", self.exactly(4))[0])[4:]

    def call(self, key, version, body):
        self.send(key, version, body)
        return self.receive()

    def create(self, names, partitions=1):
        topics = b"".join(string(name) + struct.pack(">ihii", partitions, 1, 0, 0) for name in names)
        answer = Reader(self.call(19, 4, struct.pack(">i", len(names)) + topics + struct.pack(">ib", 60000, 0)))
        answer.int32()
        for _ in range(answer.int32()):
            name, error, message = answer.string(), answer.int16(), answer.string()
            assert error == 0, f"{name}: error {error} {message}"

    def delete(self, names):
        answer = Reader(self.call(20, 3, struct.pack(">i", len(names)) + b"".join(map(string, names)) + struct.pack(">i", 60000)))
        answer.int32()
        for _ in range(answer.int32()):
            name, error = answer.string(), answer.int16()
            assert error == 0, f"{name}: error {error}"

    def led(self):
        """How many partitions have a leader, and the bytes of the answer that says so."""
        body = self.call(3, 4, struct.pack(">ib", -1, 0))
        answer, count = Reader(body), 0
        answer.int32()
        for _ in range(answer.int32()):
            answer.int32(), answer.string(), answer.int32(), answer.string()
        answer.string(), answer.int32()
        for _ in range(answer.int32()):
            answer.int16(), answer.string(), answer.skip(1)
            for _ in range(answer.int32()):
                error, _, leader = answer.int16(), answer.int32(), answer.int32()
                answer.skip(4 * answer.int32()), answer.skip(4 * answer.int32())
                count += error == 0 and leader >= 0
        return count, len(body)

    def ask_for(self, name):
        """Metadata of a topic, which creates it."""
        self.call(3, 4, struct.pack(">i", 1) + string(name) + b"\1")

    def produce(self, name, batch, acks=-1, partition=0):
        """Sends; the answer is to be received."""
        self.send(0, 3, struct.pack(">hhii", -1, acks, 30000, 1) + string(name) + struct.pack(">iii", 1, partition, len(batch)) + batch)

    def produced(self, name):
        """False: not yet, as Apache Kafka says of partitions that its metadata have already."""
        error = struct.unpack(">h", self.receive()[4 + 2 + len(name) + 4 + 4:][:2])[0]
        assert error in (0, 3, 6), f"{name}: error {error}"
        return error == 0


class Reader:
    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, form, size):
        value = struct.unpack_from(form, self.data, self.at)[0]
        self.at += size
        return value

    def int16(self):
        return self.take(">h", 2)

    def int32(self):
        return self.take(">i", 4)

    def skip(self, n):
        self.at += n

    def string(self):
        n = self.int16()
        self.at += max(n, 0)
        return self.data[self.at - max(n, 0):self.at]


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


CRC = [0] * 256
for n in range(256):
    crc = n
    for _ in range(8):
        crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    CRC[n] = crc


def crc32c(data, crc=0):
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ CRC[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def varint(value):
    value, out = value << 1, bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def batch_of(size, now_ms):
    """A record batch of one record of zeros; its bytes before the zeros, and after."""
    value = size - 100
    record = b"\0\0\0\1" + varint(value)
    record = varint(len(record) + value + 1) + record
    body = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, -1, -1, -1, 1) + record
    crc = crc32c(body + bytes(value) + b"\0")
    return struct.pack(">qiibI", 0, 4 + 1 + 4 + len(body) + value + 1, -1, 2, crc) + body, value, b"\0"


def whole(size):
    begin, zeros, end = batch_of(size, int(time.time() * 1000))
    return begin + bytes(zeros) + end
