"""Collects the facts of a release from its jars, and from the help that its tools print."""

import json
import os
import re
import subprocess
from pathlib import Path

from harness import KAFKA, Suite, sh

# A flag begins a line of help. Lines of a description are indented further.
FLAGS = re.compile(r"^(?:\* | {0,4})(-.*?)(?:  |$)", re.MULTILINE)
COMMANDS = re.compile(r"^ {2}\{([\w,-]+)\}|^ {4}([a-z][a-z-]+)(?: {2}|$)", re.MULTILINE)


class Release:
    def __init__(self, suite: Suite, version: str) -> None:
        suite.need("java", "mvn")
        source = Path(__file__).with_name("ReleaseFacts.java")
        answer = json.loads(sh(KAFKA, "program", source, env={**os.environ, "KAFKA_VERSION": version}))
        self.facts: dict[str, str] = answer["facts"]
        self.class_path: str = answer["classPath"]
        self.helps = Path(suite.cache, "help", version)

    def help(self, *words: str) -> str:
        """Returns the help of a class or of one of its commands. Each needs a JVM, so it is kept."""
        path = self.helps / "-".join(words)
        if not path.exists():
            java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", self.class_path]
            # This tool takes --help for an operand, and prints its help if it gets nothing.
            flags = [] if words[0].endswith("EndToEndLatency") else ["--help"]
            done = subprocess.run([*java, *words, *flags], input="", capture_output=True, text=True, timeout=300, check=False)
            text = done.stdout + done.stderr
            assert FLAGS.search(text), f"{' '.join(words)} --help names no flag:\n{text}"
            self.helps.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        return path.read_text()

    def words_of(self, tool: str) -> set[str]:
        """Returns the commands and the long flags of a tool."""
        text = self.help(tool)
        commands = {name for found in COMMANDS.findall(text) for name in "".join(found).split(",")}
        texts = "\n".join([text, *(self.help(tool, command) for command in sorted(commands))])
        return commands | set(re.findall(r"--\w[\w.-]*", " ".join(FLAGS.findall(texts))))
