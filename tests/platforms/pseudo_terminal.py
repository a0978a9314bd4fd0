"""Starts a process on a pseudo-terminal, or on a pseudo-console of Windows."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from screen import COLUMNS, ROWS

CTRL_C = b"\x03"
#: Follows the last output where the pipe may stay open.
END_OF_OUTPUT = b"\xff"

if sys.platform == "win32":
    import _winapi
    import ctypes
    import msvcrt
    from ctypes import wintypes

    KERNEL = ctypes.WinDLL("kernel32", use_last_error=True)
    IS_WINE = hasattr(ctypes.WinDLL("ntdll"), "wine_get_version")
    PSEUDOCONSOLE_ATTRIBUTE = 0x20016
    EXTENDED_STARTUPINFO_PRESENT, CREATE_UNICODE_ENVIRONMENT = 0x80000, 0x400

    class StartupInfo(ctypes.Structure):
        """STARTUPINFOEXW, with the fields that are not used here as padding."""

        _fields_ = (
            ("size", wintypes.DWORD),
            ("names", wintypes.LPVOID * 3),
            ("window", wintypes.DWORD * 7),
            ("flags", wintypes.DWORD),
            ("reserved", wintypes.LPVOID * 2),
            ("standard_handles", wintypes.HANDLE * 3),
            ("attributes", wintypes.LPVOID),
        )

    def check(has_succeeded: object) -> None:
        if not has_succeeded:
            raise ctypes.WinError(ctypes.get_last_error())

    class PseudoTerminal:
        """`subprocess` cannot attach a process to a pseudo-console, so this calls Windows itself."""

        def __init__(self, command: list[str], folder: Path, env: dict[str, str]) -> None:
            keys, self.keyboard = os.pipe()
            self.display, self.output = os.pipe()
            self.console = wintypes.HANDLE()
            handles = [wintypes.HANDLE(msvcrt.get_osfhandle(end)) for end in (keys, self.output)]
            check(KERNEL.CreatePseudoConsole(COLUMNS | ROWS << 16, *handles, 0, ctypes.byref(self.console)) == 0)
            os.close(keys)

            size = ctypes.c_size_t()
            KERNEL.InitializeProcThreadAttributeList(None, 1, 0, ctypes.byref(size))
            attributes = ctypes.create_string_buffer(size.value)
            check(KERNEL.InitializeProcThreadAttributeList(attributes, 1, 0, ctypes.byref(size)))
            name, length = ctypes.c_size_t(PSEUDOCONSOLE_ATTRIBUTE), ctypes.c_size_t(ctypes.sizeof(self.console))
            check(KERNEL.UpdateProcThreadAttribute(attributes, 0, name, self.console, length, None, None))

            # The standard handles are empty, so that the process does not get this one's.
            info = StartupInfo(size=ctypes.sizeof(StartupInfo), flags=subprocess.STARTF_USESTDHANDLES)
            info.attributes = ctypes.addressof(attributes)
            line = ctypes.create_unicode_buffer(subprocess.list2cmdline(command))
            variables = "".join(f"{name}={value}\0" for name, value in sorted(env.items()))
            block = ctypes.create_string_buffer(f"{variables}\0".encode("utf-16-le"))
            flags = EXTENDED_STARTUPINFO_PRESENT | CREATE_UNICODE_ENVIRONMENT
            # PROCESS_INFORMATION begins with the handles of the process and of its thread.
            created = (ctypes.c_size_t * 3)()
            check(KERNEL.CreateProcessW(None, line, None, None, False, flags, block, str(folder), ctypes.byref(info), created))
            self.process: int = created[0]
            _winapi.CloseHandle(created[1])

        def press_ctrl_c(self) -> None:
            if IS_WINE:
                process_id = str(KERNEL.GetProcessId(wintypes.HANDLE(self.process)))
                subprocess.run([sys.executable, Path(__file__).with_name("press_ctrl_c.py"), process_id], check=True)
            else:
                os.write(self.keyboard, CTRL_C)

        def poll(self) -> int | None:
            if _winapi.WaitForSingleObject(self.process, 0) == _winapi.WAIT_TIMEOUT:
                return None
            return _winapi.GetExitCodeProcess(self.process)

        def hang_up(self) -> None:
            """Ends the programs that still run, and with them the output."""
            KERNEL.ClosePseudoConsole(self.console)
            # Wine's console has ended by now, but its desktop process may have inherited the pipe.
            if IS_WINE:
                os.write(self.output, END_OF_OUTPUT)
            os.close(self.output)
            os.close(self.keyboard)

else:
    import contextlib
    import fcntl
    import signal
    import struct
    import termios

    class PseudoTerminal:
        def __init__(self, command: list[str], folder: Path, env: dict[str, str]) -> None:
            self.display, device = os.openpty()
            self.keyboard = self.display
            fcntl.ioctl(device, termios.TIOCSWINSZ, struct.pack("HHHH", ROWS, COLUMNS, 0, 0))
            self.process = subprocess.Popen(
                command, cwd=folder, env=env, stdin=device, stdout=device, stderr=device, start_new_session=True
            )
            os.close(device)

        def press_ctrl_c(self) -> None:
            os.write(self.keyboard, CTRL_C)

        def poll(self) -> int | None:
            return self.process.poll()

        def hang_up(self) -> None:
            """Ends the programs that still run, and with them the output."""
            if self.poll() is None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(self.process.pid, signal.SIGKILL)
                self.process.wait()
