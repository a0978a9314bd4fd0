"""Foreign clients on every kind of secured listener of one broker of ours. Only alice may use her topic, so a success also proves the principal.

A program in clients/secure reads a JSON array of cases (see `case`). For each one it writes `count` records with the key `name`, waits `pauseMs` after
each, and reads the topic until it has seen them all. It prints one line for a case: the number of its records with the right value, or the error."""
import collections, contextlib, dataclasses, functools, json, os, re, subprocess, urllib.request

from harness import HERE, KAFKA, KafkaJs, Kcat, free_port, sh
from secured import MODULES, SCRAM, SESSION_MS, Login, Node

PROGRAMS = os.path.join(HERE, "clients/secure")
COUNT = 10
ANONYMOUS = Login("SSL", user="ANONYMOUS")
# What each client has no support for. kcat can send only unsigned OAuth tokens.
LACKS = {"java": [], "franz-go": [], "sarama": ["tokens"], "confluent": ["tokens"], "kafka-python": ["tokens"], "kafkajs": ["tokens"],
         "kcat": ["tokens", "re-authentication", "OAUTHBEARER"]}
REFUSED = "authentication.?(failed|error)|invalid_token"
# kafka-python does not pass the reason on, and kafkajs takes the refusal of an OAuth token for a success.
REFUSED_FOR = {"kafka-python": "Unable to bootstrap", "kafkajs": f"{REFUSED}|Closed connection"}


def case(node, name, login):
    ca = node.keys.path("ca") if "SSL" in login.protocol else ""
    certificate = node.keys.path(login.user) if login.has_certificate else ""
    librdkafka = {"bootstrap.servers": node.address(login.listener), "broker.address.family": "v4", "security.protocol": login.protocol,
                  "ssl.ca.location": ca, "ssl.certificate.location": certificate, "ssl.key.location": certificate, "sasl.mechanism": login.mechanism}
    if login.mechanism == "OAUTHBEARER":
        librdkafka |= {"sasl.oauthbearer.method": "oidc", "sasl.oauthbearer.token.endpoint.url": node.provider.url,
                       "sasl.oauthbearer.client.id": login.user, "sasl.oauthbearer.client.secret": login.password}
    elif login.mechanism:
        librdkafka |= {"sasl.username": login.user, "sasl.password": login.password}
    return {"name": name, "bootstrap": node.address(login.listener), "topic": "public" if login == ANONYMOUS else "private",
            "count": COUNT, "value": name * 40, "pauseMs": 2 * SESSION_MS // COUNT if login.listener == "BRIEF" else 0,
            "protocol": login.protocol, "ca": ca, "certificate": certificate,
            "mechanism": login.mechanism, "user": login.user, "password": login.password, "isToken": login.is_token,
            "jwt": node.provider.token(login.user, login.password) if login.mechanism == "OAUTHBEARER" else "",
            "java": node.client_properties(login), "librdkafka": {key: value for key, value in librdkafka.items() if value}}


def kcat(case):
    words = ["kcat", "-t", case["topic"], "-K", ":", *(f"-X{key}={value}" for key, value in case["librdkafka"].items())]
    record = f"{case['name']}:{case['value']}\n"
    done = subprocess.run([*words, "-P"], input=record * case["count"], text=True, capture_output=True, timeout=60)
    return done.stderr if done.returncode else str(sh(*words, "-C", "-e", "-Xfetch.wait.max.ms=10").count(record))


def results(suite, node, client, cases):
    options = {}
    if client == "kcat":
        suite.client(Kcat)
        return [kcat(case) for case in cases]
    if client == "java":
        suite.need_java()
        command, options = [KAFKA, "program", os.path.join(PROGRAMS, "SecureClient.java")], {"env": node.provider.java_environment}
    elif client == "kafkajs":
        command, options = ["node", os.path.join(PROGRAMS, "kafkajs.mjs")], suite.client(KafkaJs).options
    elif client in ("franz-go", "sarama"):
        command = [suite.go_program("secure/go"), client]
    else:
        command = [suite.python(), os.path.join(PROGRAMS, "python_clients.py"), client]
    return sh(*command, input=json.dumps(cases).encode(), timeout=240, **options).splitlines()


def logins(metrics_port):
    """Returns the broker's counts by outcome and mechanism."""
    counts = collections.Counter()
    with urllib.request.urlopen(f"http://127.0.0.1:{metrics_port}/metrics") as page:
        for outcome, mechanism, count in re.findall(r'([a-z]+_(?:re)?authentication)_total{.*mechanism="(.*?)".*} (\d+)', page.read().decode()):
            counts[outcome, mechanism] += int(count)
    return counts


def check(suite, node, metrics_port, client):
    mechanisms = [mechanism for mechanism in MODULES if mechanism not in LACKS[client]]
    good = [ANONYMOUS, Login("MUTUAL"), *(Login(listener, mechanism) for listener in ("SASL_PLAINTEXT", "SASL_SSL") for mechanism in mechanisms)]
    bad = [Login("SASL_SSL", mechanism, password="wrong-secret") for mechanism in mechanisms]
    if "tokens" not in LACKS[client]:
        token = node.delegation_token()
        good += [token, dataclasses.replace(token, listener="SASL_PLAINTEXT", mechanism=SCRAM[1])]
        bad.append(dataclasses.replace(token, password="wrong-secret"))
    if "re-authentication" not in LACKS[client]:
        good += [Login("BRIEF", mechanism) for mechanism in ("SCRAM-SHA-256", "OAUTHBEARER")]
    before, refused = logins(metrics_port), re.compile(REFUSED_FOR.get(client, REFUSED), re.IGNORECASE)
    lines = results(suite, node, client, [case(node, f"{client}-{at}-{login.name}", login) for at, login in enumerate(good + bad)])
    assert len(lines) == len(good + bad), lines
    wrong = [f"{login.name}: {line}" for login, line in zip(good, lines) if line != str(COUNT)]
    wrong += [f"{login.name} with a wrong password: {line}" for login, line in zip(bad, lines[len(good):]) if not refused.search(line)]
    assert not wrong, "\n".join(wrong)
    expected = {("failed_authentication", login.mechanism) for login in bad}
    expected |= {("successful_reauthentication", login.mechanism) for login in good if login.listener == "BRIEF"}
    missing = expected - set(logins(metrics_port) - before)
    assert not missing, f"the broker has not counted {missing}"
    assert "-secret" not in node.said(), "the broker has logged a password"
    suite.note(f"{len(good)} ways in, {len(bad)} refused" + "".join(f", skipped {feature}" for feature in LACKS[client]))


def security_clients(suite):
    @functools.cache
    def broker():
        node, metrics_port = nodes.enter_context(Node(suite, "ottla", "clients")), free_port()
        node.start({"metrics.listener": f"127.0.0.1:{metrics_port}"}).wait()
        node.give_topic(ANONYMOUS, "public")
        node.give_topic(Login("MUTUAL"), "private")
        return node, metrics_port

    with contextlib.ExitStack() as nodes:
        for client in LACKS:
            suite.test(f"security-client-{client}", lambda: check(suite, *broker(), client))
