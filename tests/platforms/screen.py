"""Turns what a program writes to a terminal into the lines that a user sees."""

from __future__ import annotations

import re

ROWS, COLUMNS = 100, 250
TOKEN = re.compile(r"\x1b\[([?>]?[\d;]*) ?([@-~])|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|\x1b.|(.)", re.DOTALL)


def scroll(rows: list[list[str]], row: int) -> int:
    """Drops rows at the top until this one is on the screen, and returns its new number."""
    for _ in range(row + 1 - ROWS):
        rows[:] = [*rows[1:], [" "] * COLUMNS]
    return min(row, ROWS - 1)


def render(written: str) -> str:
    """Knows the sequences with which a Windows console redraws its lines."""
    rows = [[" "] * COLUMNS for _ in range(ROWS)]
    row = column = 0

    for parameters, command, character in TOKEN.findall(written):
        first, second, *_ = [int(number or 0) for number in re.split(r"\D", parameters)] + [0]
        count = max(first, 1)
        match command, character:
            case "", "\r":
                column = 0
            case "", "\n":
                row += 1
            case "", "\b":
                column = max(column - 1, 0)
            case "", "\t":
                column += 8 - column % 8
            case "", _ if character >= " ":
                if column >= COLUMNS:
                    row, column = scroll(rows, row + 1), 0
                rows[row][column] = character
                column += 1
            case "A", _:
                row = max(row - count, 0)
            case "B", _:
                row += count
            case "C", _:
                column += count
            case "D", _:
                column = max(column - count, 0)
            case "G", _:
                column = count - 1
            case "H", _:
                row, column = count - 1, max(second, 1) - 1
            case "X", _:
                rows[row][column : column + count] = " " * len(rows[row][column : column + count])
            case "K" | "J", _:
                start = 0 if first else column
                rows[row][start:] = " " * (COLUMNS - start)
                if command == "J":
                    for other in rows[0 if first else row + 1 :]:
                        other[:] = " " * COLUMNS
        row = scroll(rows, row)

    text = "\n".join("".join(cells).rstrip() for cells in rows).rstrip("\n")
    return f"{text}\n" if text else ""
