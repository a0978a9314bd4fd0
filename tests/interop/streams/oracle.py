"""Random topologies on our test driver and on Java's: every topic gets the same bytes and timestamps.

crates/core/streams/examples/streams_oracle turns each seed into a topology, 50 records and our output. One JVM runs
them on TopologyTestDriver and names the differences. `SEED=N` chooses the first seed."""

import json
import os
import subprocess
from pathlib import Path

from harness import HERE, KAFKA, KAFKA_VERSION, sh


def install_test_driver(suite):
    """Returns the folder with its jar."""
    suite.need_java()
    jar = Path(suite.cache, "streams-test-utils", f"kafka-streams-test-utils-{KAFKA_VERSION}.jar")
    if not jar.exists():
        artifact = f"-Dartifact=org.apache.kafka:kafka-streams-test-utils:{KAFKA_VERSION}"
        sh("mvn", "-q", "-B", "dependency:copy", artifact, f"-DoutputDirectory={jar.parent}", cwd=HERE)
    return str(jar.parent)


def differences(suite, ours):
    """Runs Java on what the process `ours` prints. Returns the number of cases, and the differences."""
    # The quick compiler alone is slower after a few thousand cases.
    environment = {**os.environ, "KAFKA_QUICK": "" if suite.seeds > 3000 else "1"}
    environment["MORE_JARS"] = install_test_driver(suite)
    words = [KAFKA, "program", f"{HERE}/streams/StreamsOracle.java", suite.folder("streams-oracle")]
    with ours, subprocess.Popen(words, stdin=ours.stdout, stdout=subprocess.PIPE, env=environment) as java:
        ours.stdout.close()
        count, found = 0, []
        for line in java.stdout:
            count += 1
            if line != b"same\n":
                found.append(json.loads(line))
                if len(found) == 200:
                    java.terminate()
                    return count, found
    assert (ours.returncode, java.returncode) == (0, 0), f"exit {ours.returncode} of ours, {java.returncode} of Java's"
    return count, found


def size(difference):
    return len(difference["case"]["operators"]), difference["at"]


def shrink(suite, program, difference):
    """Leaves out runs of records, and the last operators, while a difference remains."""
    for _ in range(8):
        case = difference["case"]
        operators, records = case["operators"], case["records"][: difference["at"] + 1]
        cuts = [(start, start + length) for start in range(len(records)) for length in (1, 2, 4, 8, 16, 32)]
        smaller = [{**case, "records": records[:start] + records[end:]} for start, end in cuts]
        for kept in range(1, len(operators)):
            smaller.append({**case, "operators": operators[:kept], "records": [one for one in records if one[0] < kept]})
        path = suite.folder("streams-oracle.jsonl")
        with open(path, "w") as out:
            out.writelines(json.dumps(one) + "\n" for one in smaller)
        with open(path) as cases:
            _, found = differences(suite, subprocess.Popen([program], stdin=cases, stdout=subprocess.PIPE))
        if not found or size(min(found, key=size)) >= size(difference):
            break
        difference = min(found, key=size)
    return difference


def report(difference):
    case, at = difference["case"], difference["at"]
    lines = [f"from SEED={case['seed']}:", *map(json.dumps, case["operators"]), json.dumps(case["records"][: at + 1])]
    return "\n".join([*lines, "ours:", *case["written"][at : at + 1], "Java's:", difference["java"]])


def streams_oracle(suite):
    def body():
        install_test_driver(suite)
        program, first, seeds = suite.example("streams_oracle"), os.environ.get("SEED", "1"), suite.seeds
        count, found = differences(suite, subprocess.Popen([program, first, str(seeds)], stdout=subprocess.PIPE))
        assert not found, f"{len(found)} of {count} differ; " + report(shrink(suite, program, min(found, key=size)))
        assert count == seeds, f"Java has answered {count} of {seeds} cases"
        suite.note(f"{count} topologies from seed {first}")

    suite.test("streams-same-bytes", body)
