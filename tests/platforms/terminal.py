"""A program on a terminal: what a user types and sees."""

from __future__ import annotations

import contextlib
import os
import re
import sys
import threading
from pathlib import Path

from pseudo_terminal import END_OF_OUTPUT, PseudoTerminal
from screen import render
from support import PATIENCE_SECONDS, User, Word, wait_for

ENTER = "\r"


class Terminal:
    def __init__(self, user: User, *words: Word, stdin: Word = "-", stderr: Word = "-") -> None:
        shell = user.command(Path(sys.executable), Path(__file__).with_name("shell.py"), stdin, stderr)
        self.device = PseudoTerminal([*shell, *user.command(*words)], user.folder, user.env)
        self.written = b""
        self.is_open = True
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()
        user.resources.callback(self.close)

    def read(self) -> None:
        # Linux reports the end of a terminal's output as an error.
        with contextlib.suppress(OSError):
            while chunk := os.read(self.device.display, 65536):
                self.written += chunk.removesuffix(END_OF_OUTPUT)
                if chunk.endswith(END_OF_OUTPUT):
                    break

    def close(self) -> None:
        if self.is_open:
            self.is_open = False
            self.device.hang_up()
            self.reader.join(PATIENCE_SECONDS)

    def screen(self) -> str:
        return render(self.written.decode(errors="replace"))

    def type(self, keys: str) -> None:
        os.write(self.device.keyboard, keys.encode())

    def press_ctrl_c(self) -> None:
        self.device.press_ctrl_c()

    def see(self, pattern: str) -> re.Match[str]:
        """Waits until the screen shows this."""

        def find() -> re.Match[str] | None:
            if self.device.poll() is not None:
                self.close()
            found = re.search(pattern, self.screen(), re.MULTILINE)
            assert found or self.is_open, f"the program has ended without {pattern!r}:\n{self.screen()}"
            return found

        return wait_for(find, lambda: f"{pattern!r} is not in:\n{self.screen()}")

    def end(self, code: int = 0) -> str:
        """Waits for the program to exit with this code, and returns the screen."""
        wait_for(lambda: self.device.poll() is not None, lambda: f"the program still runs:\n{self.screen()}")
        self.close()
        assert self.device.poll() == code, f"the program exits with {self.device.poll()}:\n{self.screen()}"
        return self.screen()
