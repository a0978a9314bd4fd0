"""Holds the registry against Apache Avro's Java library, on random pairs of schemas.

Both must refuse the same schemas, print the others alike, and agree on whether the newer one reads
what the older one wrote. `SEED=2` gives other schemas.
"""

import collections
import json
import os

from harness import HERE, KAFKA, Ottla, Registry, sh

from registry.avro_schemas import Schemas


def judged_by_java(suite, pairs):
    judge = os.path.join(HERE, "clients/registry/java/AvroJudge.java")
    env = {**os.environ, "MORE_JARS": suite.jars("registry/java")}
    lines = "".join(f"{json.dumps(pair)}\n" for pair in pairs).encode()
    answers = sh(KAFKA, "program", judge, input=lines, env=env).removesuffix("\n").split("\n")
    return [json.loads(answer) for answer in answers]


def printed(registry, subject, text):
    status, answer = registry.call("POST", f"/subjects/{subject}/versions", {"schema": text})
    if status != 200:
        assert answer["error_code"] == 42201, f"{answer} for\n{text}"
        return None
    return registry.ask("GET", f"/schemas/ids/{answer['id']}")["schema"]


def judged_by_registry(registry, name, pair):
    """Returns what AvroJudge.java does."""
    texts = [printed(registry, f"{name}-{age}", text) for age, text in zip(("old", "new"), pair)]
    if None in texts:
        return {"texts": texts}
    path = f"/compatibility/subjects/{name}-old/versions/latest"
    return {"texts": texts, "reads": registry.ask("POST", path, {"schema": pair[1]})["is_compatible"]}


def difference(pair, java, ours):
    for text, theirs, mine in zip(pair, java["texts"], ours["texts"]):
        if theirs != mine:
            return f"schema: {text}\nJava:   {theirs or 'refused'}\nours:   {mine or 'refused'}"
    return "older: {}\nnewer: {}\n".format(*java["texts"]) + f"compatible in Java: {java['reads']}"


def as_java(suite, numbers):
    seed = os.environ.get("SEED", "1")
    pairs = [Schemas(f"{seed}-{number}").pair() for number in numbers]
    verdicts = judged_by_java(suite, pairs)
    counts = collections.Counter(it.get("reads") for it in verdicts)
    assert all(counts[it] > len(pairs) / 20 for it in (True, False, None)), f"one-sided: {counts}"
    broker, registry = Ottla(suite, "registry-avro"), Registry(suite, "registry-avro-registry")
    registry.configure(broker)
    registry.launch()
    registry.wait_until_ready()
    differences = []
    for number, pair, java in zip(numbers, pairs, verdicts, strict=True):
        ours = judged_by_registry(registry, number, pair)
        if ours != java:
            differences.append(f"pair {number}\n{difference(pair, java, ours)}")
    registry.process.kill()
    broker.stop()
    shortest = "\n\n".join(sorted(differences, key=len)[:5])
    assert not differences, f"{len(differences)} pairs differ with SEED={seed}\n{shortest}"
    suite.note(f"{counts[True]} compatible, {counts[False]} not, {counts[None]} invalid")


def registry_avro(suite):
    suite.test("registry-avro-as-java", lambda: as_java(suite, range(500)))
    suite.test("registry-avro-as-java-many", lambda: as_java(suite, range(500, 20_000)))
