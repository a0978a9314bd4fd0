"""Decides from the samples of run whether the use of each resource has levelled off.

The floor of a quarter of the run is the value below which a tenth of its samples lie. Bursts and
the sawtooth of retention do not move it, but a leak does. A series fails if its floor rises by more
than the allowance from the third quarter to the last, or by more than half of it in both of the
last two steps. The allowance is 5 %, or the measure's noise if that is more.
"""

import csv
from collections import defaultdict
from pathlib import Path

COLUMNS = ("seconds", "subject", "measure", "value")
ALLOWED_SHARE = 0.05
#: The measures that must level off, and the change of a small value that means nothing.
NOISE = {"rss_kib": 1024, "anonymous_kib": 1024, "descriptors": 4, "threads": 2, "disk_kib": 512, "files": 20}
#: The samples that a quarter needs to have a floor.
MIN_SAMPLES = 3

#: The times and the values of one measure of one subject.
Series = list[tuple[float, float]]


def read(path: Path) -> dict[tuple[str, str], Series]:
    """Returns the series by subject and measure. The file may still be written."""
    series = defaultdict(list)
    for seconds, subject, measure, value in csv.reader(path.read_text().split("\n")[1:-1]):
        series[subject, measure].append((float(seconds), float(value)))
    return series


def floors(series: Series, seconds: float) -> list[float] | None:
    """Returns the floor of each quarter of a run of this length, unless one lacks samples."""
    quarters: list[list[float]] = [[], [], [], []]
    for time, value in series:
        quarters[min(3, int(4 * time / max(seconds, 1)))].append(value)
    if min(map(len, quarters)) < MIN_SAMPLES:
        return None
    return [sorted(values)[len(values) // 10] for values in quarters]


def grows(levels: list[float], noise: float) -> bool:
    _, second, third, last = levels
    allowance = max(noise, ALLOWED_SHARE * third)
    return last - third > allowance or min(third - second, last - third) > allowance / 2


def judge(path: Path) -> list[str]:
    """Prints the table of a file of samples, and returns what is wrong."""
    all_series = read(path)
    if not all_series:
        return [f"{path} has no samples"]
    seconds = max(series[-1][0] for series in all_series.values())
    problems, cpu_seconds = [], 0.0

    titles = "".join(f"{title:>10}" for title in ("floor 1/4", "2/4", "3/4", "4/4", "peak"))
    print(f"{'':14}{'':34}{titles}")
    for (subject, measure), series in sorted(all_series.items(), key=lambda item: item[0][::-1]):
        values = [value for _, value in series]
        if measure == "pid":
            if changes := [time for time, pid in series if not pid or pid != values[0]]:
                problems.append(f"{subject} has exited or restarted by second {changes[0]:.0f}")
        elif measure == "cpu_seconds":
            cpu_seconds += max(values) - values[0]
        elif levels := floors(series, seconds):
            is_growing = grows(levels, NOISE[measure])
            verdict = "GROWS" if is_growing else "level"
            cells = "".join(f"{value:10.0f}" for value in (*levels, max(values)))
            print(f"{measure:14}{subject:34}{cells}  {verdict}")
            if is_growing:
                problems.append(f"{measure} of {subject} grows: {', '.join(f'{it:.0f}' for it in levels)}")
        else:
            problems.append(f"{measure} of {subject} has too few samples")

    print(f"{seconds / 60:.0f} minutes, with {cpu_seconds / max(seconds, 1):.2f} cores on average")
    return problems
