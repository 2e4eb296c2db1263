"""Workers of all three SDKs on three real servers with TLS and tokens, while the node that they use is killed."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from carillon import Client, NewTimer

TIMERS = 60
JAVASCRIPT_SDK = Path(__file__).resolve().parents[2] / "js/carillon.cjs"
PYTHON_WORKER = "import carillon; carillon.Client().work('python', lambda d: None)"
JAVASCRIPT_WORKER = "new (require(process.argv[1]).Client)().work('javascript', () => {})"


def address(node: int, offset: int) -> str:
    return f"127.0.0.1:{int(os.environ['CARILLON_TEST_PORT']) + 100 + 10 * node + offset}"


@pytest.fixture
def servers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[subprocess.Popen[bytes]]]:
    binary, token = os.environ["CARILLON_BIN"], os.urandom(24).hex()
    subprocess.run([binary, "cert", tmp_path / "certs", "--nodes=n0,n1,n2"], check=True, capture_output=True)
    (tmp_path / "token").write_text(token)
    with ExitStack() as stack:
        started = []
        for i in range(3):
            command = [
                binary, "server", f"--id=n{i}", f"--dir={tmp_path}/n{i}", f"--tls={tmp_path}/certs/n{i}", "--auth",
                f"--admin-token-file={tmp_path}/token", "--bootstrap-expect=3", "--shards=6", "--timeouts=2",
                f"--join={address(0, 3)}", "--log-level=error",
                *(f"--{name}={address(i, k)}" for k, name in enumerate(("http", "client", "peer", "gossip"))),
            ]
            started.append(stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE)))
            stack.callback(started[-1].kill)
        assert all(server.stdout and server.stdout.readline() for server in started)  # each prints a line when it is ready
        monkeypatch.setenv("CARILLON_URL", ",".join(address(i, 0) for i in range(3)))
        monkeypatch.setenv("CARILLON_ADDR", address(0, 1))
        monkeypatch.setenv("CARILLON_TLS", f"{tmp_path}/certs")
        monkeypatch.setenv("CARILLON_TOKEN", token)
        yield started


def wait_until_all_are_acked(client: Client) -> None:
    end = time.monotonic() + 60
    while client.count():
        assert time.monotonic() < end, [timer.id for timer in client.list()]
        time.sleep(0.1)


def test_workers_outlive_a_killed_node(servers: list[subprocess.Popen[bytes]]) -> None:
    commands = {
        "python": [sys.executable, "-c", PYTHON_WORKER],
        "javascript": ["node", "-e", JAVASCRIPT_WORKER, str(JAVASCRIPT_SDK)],
        "go": [os.environ["CARILLON_BIN"], "work", "go"],
    }
    with ExitStack() as stack, Client() as c:
        workers = []
        for command in commands.values():
            workers.append(stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)))
            stack.callback(workers[-1].kill)
        c.schedule_batch(NewTimer(queue, after=0, queue=queue) for queue in commands)
        wait_until_all_are_acked(c)  # all workers are connected
        ids = [f"{queue}/{i}" for i in range(TIMERS) for queue in commands]
        timers = [NewTimer(id, after=i / len(ids), queue=id.partition("/")[0], lease="2s") for i, id in enumerate(ids)]
        c.schedule_batch(timers[::2])
        servers[0].kill()
        c.schedule_batch(timers[1::2])
        wait_until_all_are_acked(c)
        assert {c.explain(id).timer.state for id in ids} == {"fired"}
        for worker in workers:
            worker.send_signal(signal.SIGTERM)
        assert [worker.wait(60) for worker in workers] == [0, 0, 0]
