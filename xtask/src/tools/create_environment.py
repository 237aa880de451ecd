"""Installs packages of conda-forge: create_environment.py CACHE PREFIX PACKAGE..."""

import asyncio
import os
import sys
from pathlib import Path

import rattler


async def create(cache, prefix, packages):
    records = await rattler.solve(
        ["conda-forge"],
        packages,
        gateway=rattler.Gateway(cache_dir=cache / "repodata"),
        virtual_packages=rattler.VirtualPackage.detect(),
    )
    await rattler.install(records, prefix, cache_dir=cache / "packages", show_progress=False)


sys.tracebacklimit = 0
asyncio.run(create(Path(sys.argv[1]), sys.argv[2], sys.argv[3:]))
# The library's threads are still running, so skip the interpreter's shutdown.
os._exit(0)
