"""Holds ottla against each fact of a release, and the differences against `differences.txt`.

A fact has a key, such as `config topic retention.ms`, and a value, such as `LONG=604800000`.
What only ottla has does not count, because it adds much and keeps what Kafka drops.
"""

from collections import Counter
from collections.abc import Callable
from fnmatch import fnmatchcase
from pathlib import Path

from harness import Suite

from . import ours
from .apache import Release

#: The release that ottla follows, and for which `differences.txt` is written.
FOLLOWED = "4.4.0"
LISTED = Path(__file__).with_name("differences.txt")


def collect(suite: Suite, version: str) -> tuple[dict[str, str], dict[str, str]]:
    """Returns Apache's facts and ottla's."""
    release = Release(suite, version)
    theirs = release.facts

    def names(prefix: str) -> list[str]:
        return sorted({key.removeprefix(prefix).split()[0] for key in theirs if key.startswith(prefix)})

    own = dict([*ours.protocol(), *ours.node_configs(), *ours.client_configs(), *ours.worker_configs(names("config worker "))])
    node = ours.start_node(suite)
    own.update([*ours.features(node, names("level ")), *ours.apis(node), *ours.plugins(node, names("plugin "))])
    node.stop()
    for java_class in names("tool "):
        tool = ours.Tool(suite, java_class)
        if not tool.help:
            continue
        own[f"tool {java_class}"] = "exists"
        for word in release.words_of(java_class):
            key = f"flag {java_class.rpartition('.')[2]} {word}"
            theirs[key] = "exists"
            own[key] = "exists" if tool.has(word) else "lacks it"
    # A message that ottla lacks is one difference, and not one more for each field.
    return {key: value for key, value in theirs.items() if not key.startswith("field ") or f"message {key.split()[1]}" in own}, own


def reasons() -> dict[str, str]:
    """Returns the reason for each pattern of deliberate differences."""
    found, reason = {}, ""
    for line in LISTED.read_text().splitlines():
        if line.startswith("#") or not line:
            reason = line.lstrip("# ")
        else:
            assert reason, f"{LISTED.name} gives no reason for {line}"
            found[line] = reason
    return found


def compare(suite: Suite, version: str, say: Callable[[str], object]) -> list[str]:
    """Says what was compared and what differs on purpose. Returns all other differences."""
    theirs, own = collect(suite, version)
    listed, used, problems = reasons(), set(), []
    for key, value in sorted(theirs.items()):
        if own.get(key) in (value, ours.UNTYPED):
            continue
        line = f"{key}: Apache {value}; ottla {own.get(key, 'lacks it')}"
        if pattern := next((it for it in listed if fnmatchcase(line, it)), None):
            used.add(pattern)
            say(f"deliberate  {line} ({listed[pattern]})")
        else:
            problems.append(f"DIFFERS     {line}")
    if version == FOLLOWED:
        problems += [f"OUTDATED    {it} (remove it from {LISTED.name})" for it in listed if it not in used]
    counts = Counter(key.split()[0] for key in sorted(theirs))
    say(f"compared    {', '.join(f'{kind} {count}' for kind, count in counts.items())}")
    return problems


def release_comparison(suite: Suite) -> None:
    def body() -> None:
        problems = compare(suite, FOLLOWED, lambda _: None)
        assert not problems, "\n".join(["see tests/interop/compare", *problems])

    suite.test(f"compare-with-{FOLLOWED}", body)
