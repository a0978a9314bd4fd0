"""Compares what the two brokers have stored, and what they respond, after the same history."""

import itertools
import random

from .batches import ABORT_KEY, CONTROL, MARKER_TIME, Batch
from .history import History, Topic
from .wire import EARLIEST, LATEST, MAX_TIMESTAMP, Fetched

SAMPLES = 25
ISOLATIONS = (0, 1)


def expect_equal(what: str, ours: object, theirs: object) -> None:
    assert ours == theirs, f"{what}\n  ottla:  {ours}\n  Apache: {theirs}"


def compare(ours: History, theirs: History) -> None:
    for topic in ours.topics:
        where = f"seed {ours.seed}, round {ours.round}, topic {topic.name}"
        batches, sampler = theirs.stored_batches(topic), random.Random(where)
        try:
            for pair in itertools.zip_longest(ours.stored_batches(topic), batches):
                expect_equal("the stored batches", *pair)
            expect_equal("the producers", *(it.connection.producers(topic.name) for it in (ours, theirs)))
            compare_offsets(ours, theirs, topic, batches, sampler)
            compare_fetches(ours, theirs, topic, batches, sampler)
        except AssertionError as error:
            raise AssertionError(f"{where}: {error}") from None


def compare_offsets(
    ours: History, theirs: History, topic: Topic, batches: list[Batch], sampler: random.Random
) -> None:
    records = [record for batch in batches for record in batch.records]
    known = {it.timestamp for it in records} | {it.max_timestamp for it in batches}
    times = [time + sampler.randint(0, 1) for time in sampler.choices(sorted(known - {MARKER_TIME}), k=SAMPLES)]
    # With transactions, the largest timestamp is that of a marker.
    times += [0, EARLIEST, LATEST] + ([] if topic.has_transactions else [MAX_TIMESTAMP])

    for isolation in ISOLATIONS:
        readable = range(theirs.offset(topic, EARLIEST), theirs.offset(topic, LATEST, isolation))
        for time in times:
            expected = theirs.offset(topic, time, isolation)
            if expected == -1 and time >= 0:
                # Apache Kafka searches one segment, and finds nothing if its matches were removed.
                matches = (it.offset for it in records if it.timestamp >= time and it.offset in readable)
                expected = next(matches, -1)
            expect_equal(f"the offset for {time}, isolation {isolation}", ours.offset(topic, time, isolation), expected)


def compare_fetches(
    ours: History, theirs: History, topic: Topic, batches: list[Batch], sampler: random.Random
) -> None:
    start, end = theirs.offset(topic, EARLIEST), theirs.offset(topic, LATEST)
    edges = [offset for batch in batches for offset in (batch.base_offset, batch.last_offset + 1)]
    offsets = [start - 1, start, end, end + 1, *sampler.choices(edges, k=SAMPLES)]
    offsets += sampler.choices(range(start, end), k=SAMPLES)

    # The two compressors give other sizes, so other segments are merged and other batches fit.
    limits = [1] if topic.codec else [1, 400, 1 << 20]
    if not topic.codec:
        expect_equal("the segments", list(ours.segments(topic)), list(theirs.segments(topic)))

    for offset, isolation in itertools.product(offsets, ISOLATIONS):
        request = (topic.name, offset, sampler.choice(limits), isolation)
        fetched, expected = ours.connection.fetch(*request), fetch_past_empty_batches(theirs, *request)
        expect_equal(f"the fetch {request}", with_effective_aborts(fetched), with_effective_aborts(expected))

    for history in (theirs, ours):
        try:
            history.connection.fetch(topic.name, start, 1 << 20, 0, min_bytes=2 << 20)
        except TimeoutError:
            raise AssertionError(f"{history.broker.dir} waits for min_bytes despite a backlog") from None


def fetch_past_empty_batches(theirs: History, topic: str, offset: int, max_bytes: int, isolation: int) -> Fetched:
    """Returns Apache's response, without the empty batches that ottla leaves out on purpose."""
    fetched = theirs.connection.fetch(topic, offset, max_bytes, isolation)
    while fetched.batches and not any(batch.records for batch in fetched.batches):
        following = theirs.connection.fetch(topic, fetched.batches[-1].last_offset + 1, max_bytes, isolation)
        if not following.batches:
            break
        fetched = following

    end = fetched.last_stable_offset if isolation else fetched.high_watermark
    kept = []
    for batch, after in itertools.zip_longest(fetched.batches, fetched.batches[1:]):
        breaks_clients = batch.attributes & CONTROL or (after and not after.records)
        if batch.records or batch.last_offset + 1 == end or not breaks_clients:
            kept.append(batch)
    return fetched._replace(batches=kept)


def with_effective_aborts(fetched: Fetched) -> Fetched:
    """Replaces the aborted transactions with the producers and offsets of the batches that a client drops.

    The lists themselves may differ. Both brokers list some transactions that begin after the batches,
    and an index that was rebuilt after a kill has the first offsets that compaction has left.
    """
    pending = sorted(fetched.aborted, key=lambda it: it[1])
    aborting, dropped = set(), []
    for batch in fetched.batches:
        while pending and pending[0][1] <= batch.last_offset:
            aborting.add(pending.pop(0)[0])

        if batch.attributes & CONTROL:
            if any(record.key == ABORT_KEY for record in batch.records):
                aborting.discard(batch.producer_id)
        elif batch.records and batch.producer_id in aborting:
            dropped.append((batch.producer_id, batch.base_offset))
    return fetched._replace(aborted=dropped)
