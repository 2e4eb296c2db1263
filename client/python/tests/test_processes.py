"""Workers in programs that fork, or that run under gevent."""

from __future__ import annotations

import subprocess
import sys

import pytest

from carillon import Client


def output_of(program: str) -> str:
    return subprocess.run([sys.executable, "-c", program], stdout=subprocess.PIPE, text=True, timeout=40, check=True).stdout


def test_a_worker_stays_in_the_parent_of_a_fork(carillon_client: Client) -> None:
    """In the child, stop waited for ever for a thread that a fork does not copy."""
    assert output_of("""
import os, signal, carillon
c = carillon.Client()
with c.worker("q", lambda delivery: None) as worker:
    if os.fork() == 0:
        signal.alarm(20)
        print("child", worker.running, worker.healthy, flush=True)
        worker.stop()
        os._exit(0)
    print("exit code", os.wait()[1])
    c.schedule("x", after=0, queue="q")
    c.advance_clock(0)
    print("parent", worker.healthy, c.get("x").state)
""").splitlines() == ["child False False", "exit code 0", "parent True fired"]


def test_several_workers_run_under_gevent(carillon_client: Client) -> None:
    """The second ended with "asyncio.run() cannot be called from a running event loop"."""
    pytest.importorskip("gevent")
    assert output_of("""
from gevent import monkey
monkey.patch_all()
import asyncio, time, carillon
c = carillon.Client(timeout=10)
with c.worker("a", lambda _: time.sleep(0.01)), c.worker("b", lambda _: asyncio.sleep(0.01)):
    for name in "ab":
        c.schedule(name, after=0, queue=name)
    c.advance_clock(0)
print(c.get("a").state, c.get("b").state)
""") == "fired fired\n"
