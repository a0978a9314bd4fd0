"""Our authorizer beside Apache Kafka's: first the rule alone, then every API of two running brokers. SEED in the environment selects other ACLs."""
import collections, os, random, re, subprocess

from harness import DIFFERENTIAL_SETTINGS, HERE, sh
from secured import Node, eventually

SEED = int(os.environ.get("SEED", 1))
SETS, QUESTIONS = 10_000, 12
NETWORKS = """192.0.2.0/24 192.0.2.0/31 192.0.2.0/32 192.0.2.1/32 192.0.2.2/31 192.000.02.77/08 0.0.0.0/0 192.0.2.0/33 192.0.2/24 192.0.2.0/+8
    ::/0 ::/127 ::/128 ::1/128 ::2/127 [::]/+64 ::%1/64 2001:db8::/32 ::/129 ::ffff:192.0.2.0/120""".split()
OPERATIONS = {
    "TOPIC": "READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS".split(),
    "GROUP": "READ DELETE DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS".split(),
    "CLUSTER": "CREATE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE".split(),
    "TRANSACTIONAL_ID": "WRITE DESCRIBE TWO_PHASE_COMMIT".split(),
    "DELEGATION_TOKEN": ["DESCRIBE"],
    "USER": ["CREATE_TOKENS", "DESCRIBE_TOKENS"],
}


def random_set(dice):
    """Yields the lines for security/AclJudge.java and security/authorizer.rs, each as its fields:

        new     SUPER_USERS ALLOW_EVERYONE
        add     ID RESOURCE_TYPE NAME PATTERN_TYPE PRINCIPAL HOST OPERATION PERMISSION
        remove  ID
        ask     PRINCIPAL ADDRESS OPERATION RESOURCE_TYPE NAME

    They answer `ask` with a line: whether it is allowed, whether it is allowed for any name, and the rule that decided."""
    types, principals = dice.choices(list(OPERATIONS), [8, 2, 2, 1, 1, 1], k=2), ["User:a", "User:a", "User:A", "User:CN=a:b, O=c", "Group:a"]

    def name(longest):
        return "".join(dice.choices(["a", "b", "-", ".1", "hard"], [8, 3, 1, 1, 1], k=dice.randint(1, longest)))

    def acl(type):
        pattern = dice.choices([("*", "LITERAL"), (name(3), "LITERAL"), (name(3), "PREFIXED")], [1, 4, 5])[0]
        host = dice.choice(["*"] * 6 + ["192.0.2.1", "0:0:0:0:0:0:0:1", "::1", dice.choice(NETWORKS), dice.choice(NETWORKS)])
        principal = dice.choice([*principals, "User:*", "User:*", "Group:*"])
        return type, *pattern, principal, host, dice.choice([*OPERATIONS[type], "ALL"]), dice.choice(["ALLOW", "ALLOW", "DENY"])

    yield "new", dice.choice(["", "", "User:A", " Group:a ;;User:*"]), dice.choice(["false", "true", " TRUE"])
    acls = dict.fromkeys(acl(dice.choice(types)) for _ in range(dice.choice([0, 2, 8, 25, 80])))
    yield from (("add", str(id), *fields) for id, fields in enumerate(acls))
    yield from (("remove", str(id)) for id in range(len(acls)) if dice.random() < 0.1)
    for type in dice.choices(types, k=QUESTIONS):
        yield "ask", dice.choice(principals), dice.choice(["192.0.2.1", "::ffff:192.0.2.1", "::1"]), dice.choice(OPERATIONS[type]), type, name(4)


def rule(suite, version, *flags):
    kafka = suite.kafka(version)
    dice = random.Random(SEED)
    sets = ["".join("\t".join(fields) + "\n" for fields in random_set(dice)) for _ in range(SETS)]
    judges = [suite.example("authorizer"), *flags], [*kafka, "program", os.path.join(HERE, "security/AclJudge.java")]
    ours, apache = (sh(*judge, input="".join(sets).encode()).splitlines() for judge in judges)
    assert len(ours) == len(apache) == SETS * QUESTIONS, f"{len(ours)} and {len(apache)} answers"
    for at, (our, their) in enumerate(zip(ours, apache)):
        assert our == their, f"question {at % QUESTIONS + 1} of\n{sets[at // QUESTIONS]}ours   {our}\napache {their}"
    rules = collections.Counter(re.findall(r"\w+", answer)[-1] for answer in ours)
    assert len(rules) == 5 and min(rules.values()) > 1000, f"a rule is hardly tested: {rules}"
    suite.note(f"{len(ours)} equal decisions: {dict(rules)}")


def random_rights(dice, user):
    """Yields arguments for `kafka-acls --add`. The prefixes are first letters of the names in the scenarios."""
    def some(flag, values):
        return " ".join(f"--{flag} {value}" for value in dice.sample(values, dice.randint(1, len(values) // 2 + 1)))

    yield f"--allow-principal User:{user} --cluster {some('operation', OPERATIONS['CLUSTER'])}"
    for type, flag in (("TOPIC", "topic"), ("GROUP", "group"), ("TRANSACTIONAL_ID", "transactional-id")):
        for side in ("allow", "allow", "allow", "deny"):
            yield (f"--{side}-principal User:{user} {some('operation', [*OPERATIONS[type], 'ALL'])} "
                   f"--resource-pattern-type prefixed {some(flag, 'abcdfgilmnoprstvw_')}")


def requests(suite):
    """The differential test's requests, as a user without rights and as users with random ones (differential/program/users.rs)."""
    program, dice = suite.example("differential"), random.Random(SEED)
    users = ["nobody", *(f"user{number}" for number in range(6))]
    rights = [line for user in users[1:] for line in random_rights(dice, user)]
    settings = dict(setting.split("=") for setting in DIFFERENTIAL_SETTINGS)
    with Node(suite, "ottla", "requests") as ours, Node(suite, "apache", "requests") as apache:
        for node in (apache, ours):
            node.start(settings, users).wait()
            for line in rights:
                node.tool("acls", f"--add {line}")

        def same_acls():
            assert ours.tool("acls", "--list") == apache.tool("acls", "--list"), "the brokers list different ACLs"
        eventually(same_acls)
        places = [f"{node.ports['SASL_PLAINTEXT']}={node.folder / 'data'}" for node in (ours, apache)]
        report = ours.folder / "report"
        with open(report, "wb") as out:
            done = subprocess.run([program, *places, "--users", ",".join(users)], stdout=out, timeout=900)
    text = report.read_text()
    assert done.returncode == 0, f"the end of {report}:\n{text[-3000:]}"
    assert int(re.search(r"(\d+) not authorized", text)[1]) > 1000, text
    suite.note(text.splitlines()[-1])


def security_acls(suite):
    suite.test("security-acls-rule", lambda: rule(suite, "4.3.0"))
    suite.test("security-acls-rule-with-networks", lambda: rule(suite, "4.4.0", "--networks"))
    suite.test("security-acls-requests", lambda: requests(suite))
