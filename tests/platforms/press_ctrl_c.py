"""Presses Ctrl-C in the console of a process under Wine: press_ctrl_c.py PID

Wine closes a pseudo-console that is sent the character, so this writes the key's event instead.
"""

import ctypes
import struct
import sys

KEY_EVENT, LEFT_CTRL_PRESSED = 1, 8

if sys.platform == "win32":
    import msvcrt
    import os

    kernel = ctypes.WinDLL("kernel32")
    kernel.FreeConsole()
    assert kernel.AttachConsole(int(sys.argv[1]))
    kernel.SetConsoleCtrlHandler(None, True)

    keyboard = ctypes.c_void_p(msvcrt.get_osfhandle(os.open("CONIN$", os.O_RDWR)))
    event = struct.pack("IIHHHHI", KEY_EVENT, True, 1, ord("C"), 0, 3, LEFT_CTRL_PRESSED)
    assert kernel.WriteConsoleInputW(keyboard, event, 1, ctypes.byref(ctypes.c_ulong()))
