"""Runs the command-line tools of a project in a temporary directory."""

import pathlib
import subprocess
import sys
import tempfile
import unittest


class ProjectTest(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def python(self, *arguments):
        """Runs Python in the directory, requires that it succeeds and returns its output."""
        result = subprocess.run([sys.executable, *arguments], cwd=self.directory, capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, f"{arguments}\n{result.stdout}{result.stderr}")
        return result.stdout

    def edit(self, name, old, new):
        path = self.directory / name
        self.assertIn(old, path.read_text())
        path.write_text(path.read_text().replace(old, new))
