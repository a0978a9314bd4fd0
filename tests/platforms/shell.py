"""Does what a shell on a terminal does for one command: shell.py INPUT ERRORS PROGRAM WORD...

INPUT and ERRORS are files to redirect those streams to, or `-` for the terminal.
"""

import os
import subprocess
import sys

# A test runner may have turned Ctrl-C off, and the program would inherit that.
if sys.platform == "win32":
    import ctypes

    kernel = ctypes.WinDLL("kernel32")
    kernel.SetConsoleCtrlHandler(None, False)
    keyboard, display = os.open("CONIN$", os.O_RDWR), os.open("CONOUT$", os.O_RDWR)
else:
    import fcntl
    import signal
    import termios

    signal.signal(signal.SIGINT, signal.SIG_DFL)
    keyboard, display = 0, 1
    fcntl.ioctl(keyboard, termios.TIOCSCTTY, 0)

input_file, error_file, *command = sys.argv[1:]
stdin = keyboard if input_file == "-" else os.open(input_file, os.O_RDONLY)
stderr = display if error_file == "-" else os.open(error_file, os.O_WRONLY)
process = subprocess.Popen(command, stdin=stdin, stdout=display, stderr=stderr)

# Ctrl-C is for the program alone.
if sys.platform == "win32":
    kernel.SetConsoleCtrlHandler(None, True)
else:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
code = process.wait()
sys.exit(128 - code if code < 0 else code)
