// The client of the console's API: one function for each route of `src/routes.rs`.
//
// Every route takes a POST of one JSON object. A failure throws an `ApiError`. Offsets and counts
// that may pass 2^53 are decimal text (`Long`). Times are milliseconds since 1970. `null` means
// that the cluster has not told. Names arrive as they are, so the page must escape control and
// direction characters in them; the server has done that for the contents of records.

/** @typedef {string} Long */

/**
 * `login`: there is no session. `denied`: the user lacks a right. `readOnly`: the console was
 * started so that it refuses this change. `unreachable`: a broker or a service does not answer.
 * `absent`: the console knows no such service. `unsupported`: the cluster is too old. `limit`: too
 * large or too many. `invalid`: a mistake in the request. `failed`: any other refusal.
 * @typedef {'login'|'denied'|'readOnly'|'unreachable'|'absent'|'unsupported'|'notFound'|'limit'|'invalid'|'failed'} ProblemKind
 */

/**
 * What happened, and what to do. `place` is the part of a SQL script that is to blame.
 * @typedef {{kind: ProblemKind, message: string, advice: string, place?: {start: number, end: number}}} Problem
 */

export class ApiError extends Error {
  /** @param {Problem} problem */
  constructor(problem) {
    super(problem.message);
    this.kind = problem.kind;
    this.advice = problem.advice;
    this.place = problem.place;
  }
}

// A page is of one cluster for as long as it is loaded. If the console has several, `?cluster=`
// names the profile, or else the first answer about the session does.
let own = new URLSearchParams(location.search).get('cluster') ?? '';

/** Returns the address of another cluster's page. */
export const addressOf = (/** @type {string} */ cluster) => `?${new URLSearchParams({ cluster })}`;

// Browsers send a cookie of localhost to every port, so the cookie alone opens nothing. The
// session's other half stays in this origin's storage, and travels in a header.
const keyOf = (/** @type {string} */ cluster) => `ottla-key:${location.pathname}${cluster && addressOf(cluster)}`;

/** @type {(route: string, request: object, signal?: AbortSignal, cluster?: string) => Promise<Response>} */
async function post(route, request, signal, cluster = own) {
  const name = encodeURIComponent(cluster).replace(/[!'()*]/g, (it) => `%${it.charCodeAt(0).toString(16).toUpperCase()}`);
  const headers = { 'Content-Type': 'application/json', 'X-Ottla-Key': localStorage.getItem(keyOf(cluster)) ?? '', 'X-Ottla-Cluster': name };
  const response = await fetch(`api/${route}`, { method: 'POST', headers, body: JSON.stringify(request), signal }).catch((error) => {
    throw signal?.aborted ? error : gone();
  });
  if (response.ok) return response;
  const answer = await response.json().catch(() => null);
  throw new ApiError(answer?.problem ?? { kind: 'failed', message: `The console returned HTTP ${response.status}.`, advice: 'Check its log.' });
}

function gone() {
  return new ApiError({ kind: 'unreachable', message: 'The console is not responding.', advice: 'Check that ottla is still running.' });
}

/**
 * @template Request, Answer
 * @typedef {(request: Request, signal?: AbortSignal) => Promise<Answer>} Route
 */

/**
 * Calls `each` for every event, and resolves after the last. Aborting ends the server's work.
 * @template Request, Event
 * @typedef {(request: Request, each: (event: Event) => void, signal?: AbortSignal) => Promise<void>} Stream
 */

/** @type {(name: string) => Route<any, any>} */
const route = (name) => async (request, signal) => (await post(name, request, signal)).json();

/** @type {(name: string) => Stream<any, any>} */
const stream = (name) => async (request, each, signal) => {
  const { body } = await post(name, request, signal);
  if (!body) throw gone();
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const { done, value } = await reader.read().catch((error) => {
      throw signal?.aborted ? error : gone();
    });
    if (done) throw gone();
    const lines = (rest + value).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines.filter((it) => it.startsWith('data: '))) {
      const event = JSON.parse(line.slice('data: '.length));
      if (event.problem) throw new ApiError(event.problem);
      each(event);
      if (event.isLast) return;
    }
  }
};

/**
 * With `preview` a change only tells its effect. If the preview's `confirm` is not null, the user
 * must type that text, and the real request must carry it as `confirm`.
 * @template Request
 * @typedef {Route<Request & {preview?: boolean, confirm?: string}, Effect>} Change
 */

/**
 * @typedef {object} Effect
 * @property {object} pinned The cluster, topics, offsets, partitions or transaction that were shown. A request that has them goes no further.
 * @property {string[]} sentences What will happen, or has happened.
 * @property {string[]} warnings What may be lost or may break.
 * @property {string} command The command that does the same, quoted for a shell.
 * @property {string|null} confirm
 * @property {{columns: string[], rows: string[][]}|null} table Details, such as old and new offsets.
 * @property {boolean} isDone False for a preview.
 */

/**
 * `search` is a part of the name, in any case. `sort` names a field of the rows. `limit` is 50
 * unless given, and at most 500.
 * @typedef {{search?: string, sort?: string, descending?: boolean, offset?: number, limit?: number}} Paging
 */

/**
 * Where a list comes from. `stale` says why the last renewal of the snapshot has failed. `gaps`
 * says what the cluster did not tell, such as sizes to a user without the right. `isPartial` holds
 * while the first snapshot still lacks its details: ask again in half a second.
 * @typedef {{ageMs: number, stale: Problem|null, gaps: Problem[], isPartial: boolean}} Freshness
 */

/**
 * `total` counts the rows that match, and `all` those without a search or filter.
 * @template Row
 * @typedef {Freshness & {rows: Row[], total: number, all: number}} List
 */

// The session

/**
 * @typedef {object} Session
 * @property {'token'|'password'|'none'} login How a visitor gets in.
 * @property {boolean} isLoggedIn The fields below are empty or false without it.
 * @property {string|null} user
 * @property {string} cluster The name of the profile, or the address.
 * @property {string[]} clusters The profiles, if there are several. Then they and `cluster` are told before the login too.
 * @property {string} bootstrap The brokers' addresses.
 * @property {string|null} cliFlags What connects a command to this cluster, with a leading space.
 * @property {string} version
 * @property {boolean} isReadOnly
 * @property {boolean} allowsConnectors Whether connectors may be created and configured.
 * @property {{isColocated: boolean, isProfileReadOnly: boolean, allowsConnectors: boolean}} startup What decides how to enable an action.
 * @property {{registry: boolean, connect: boolean, sql: boolean}} services
 */

/** @type {Route<{}, Session>} */
export const session = route('session');

/**
 * Each cluster has its own session. The token opens all, and a password only goes to this page's.
 * @type {Route<{token: string}|{user: string, password: string}, Session>}
 */
export const login = async (request, signal) => {
  const logIn = async (/** @type {string} */ cluster) => {
    const answer = await (await post('login', request, signal, cluster)).json();
    localStorage.setItem(keyOf(cluster), answer.key);
    return /** @type {Session} */ (answer);
  };
  const answer = await logIn(own);
  for (const other of answer.clusters.filter((it) => 'token' in request && it !== answer.cluster)) await logIn(other);
  return answer;
};

/** @type {Route<{}, {}>} */
export const logout = route('logout');

/**
 * Call this before the page reads its address. It exchanges the token of the printed link, which
 * ends in `#token=…`, for a session, and removes it from the address.
 * @returns {Promise<Session>}
 */
export async function enter() {
  const token = /^#token=(\w+)$/.exec(location.hash)?.[1];
  if (token) history.replaceState(null, '', '#/');
  const answer = await session({});
  if (own !== '' || answer.clusters.length === 0) return token ? login({ token }) : answer;
  // A link that is copied from here must not depend on the order of the profiles.
  own = answer.cluster;
  history.replaceState(null, '', `${addressOf(own)}${location.hash}`);
  return token ? login({ token }) : session({});
}

// The overview, and the search behind "/"

/**
 * `name` is that of a topic, group, broker (its id), subject, connector or SQL query. `commands` are those that `advice` quotes.
 * @typedef {{page: 'topic'|'group'|'broker'|'subject'|'connector'|'query'|'brokers'|'transactions', name: string}} Link
 * @typedef {{severity: 'problem'|'warning', message: string, advice: string, commands?: string[], links: Link[]}} Finding
 * @typedef {'ok'|'warning'|'problem'|'unknown'|'n/a'} Status
 * @typedef {{name: string, status: Status, summary: string|null, findings: Finding[], notChecked: string[]}} Check
 */

/**
 * `checks` are those of `ottla health`, then "groups" and, with those services, "connectors" and "queries".
 * @type {Route<{}, Freshness & {
 *   status: Status, clusterId: string|null, checks: Check[],
 *   brokers: number, topics: number, partitions: number, internalPartitions: number, groups: number, bytes: number|null,
 *   rate: number|null, history: {times: number[], rates: (number|null)[]},
 *   busiest: TopicRow[], furthestBehind: GroupRow[]}>}
 */
export const overview = route('overview');

/** @type {Route<{text: string}, {hits: Link[]}>} At most 30, the best first. */
export const find = route('find');

// Topics

/**
 * @typedef {object} TopicRow
 * @property {string} name
 * @property {boolean} isInternal
 * @property {string|null} purpose What the brokers or a service keep in it.
 * @property {number} partitions
 * @property {number} replicas
 * @property {number} offline Partitions without a leader.
 * @property {number} underReplicated
 * @property {Long|null} records At most so many: it is a difference of offsets.
 * @property {number|null} bytes On the disk, of one replica of each partition.
 * @property {boolean} isTiered
 * @property {number|null} remoteBytes In the bucket. Apache Kafka does not tell it.
 * @property {Long|null} pending The records that are not uploaded yet, at most.
 * @property {number|null} rate Records per second.
 * @property {number[]} trend Up to 30 recent rates, the oldest first.
 * @property {number} readers Groups with offsets in it.
 * @property {Long|null} retentionMs "-1" is for ever.
 * @property {string|null} cleanupPolicy
 */

/** @type {Route<Paging & {internal?: boolean}, List<TopicRow>>} */
export const topics = route('topics');

/**
 * `skew` is the largest partition's records divided by the mean. `denied` has ACL operations, such as WRITE.
 * @typedef {{
 *   partition: number, leader: number|null, replicas: number[], isr: number[], start: Long|null, end: Long|null,
 *   bytes: number|null, remoteBytes: number|null, pending: Long|null,
 * }} Partition
 * @type {Route<{topic: string}, Freshness & {
 *   topic: TopicRow, partitions: Partition[], skew: number|null, groups: GroupRow[], query: string, denied: string[],
 *   history: {times: number[], rates: (number|null)[]}}>}
 */
export const topic = route('topic');

/**
 * @typedef {{partition: number, producerId: Long, epoch: number, lastSequence: number, lastTime: Long, transactionStart: Long|null}} Producer
 * @type {Route<{topic: string}, {rows: Producer[]}>}
 */
export const producers = route('topic/producers');

/**
 * The subjects and Protobuf messages for its keys and values. The first of each list is the default.
 * @typedef {{subject: string, message: string|null}} RecordType
 * @type {Route<{topic: string}, {key: string|null, value: string|null, keyTypes: RecordType[], valueTypes: RecordType[]}>}
 */
export const topicSubjects = route('topic/subjects');

/** @type {Change<{topic: string, partitions?: number, replicas?: number, configs?: Record<string, string>}>} */
export const createTopic = route('topic/create');

/** @type {Change<{topic: string, partitions: number}>} `partitions` is the new total. */
export const addPartitions = route('topic/partitions');

/** @type {Change<{topic: string, partition?: number, before?: Long}>} Without both it empties the topic. */
export const deleteRecords = route('topic/truncate');

/** @type {Change<{topic: string}>} */
export const deleteTopic = route('topic/delete');

// Configs

/**
 * The name of a broker is its id, or "" for the default of all brokers.
 * @typedef {{resource: 'topic'|'broker'|'group', name: string}} Resource
 * @typedef {{name: string, value: string|null, default: string|null, source: string, isOwn: boolean, isSecret: boolean, isReadOnly: boolean, doc: string|null}} Config
 * @type {Route<Resource, {rows: Config[]}>}
 */
export const configs = route('configs');

/** @type {Change<Resource & {changes: Record<string, string|null>}>} Send only changed keys; null resets one. */
export const alterConfigs = route('configs/alter');

// Records

/**
 * `auto` decodes by the registry where a record names a schema, and otherwise shows JSON, text or hex.
 * The numbers are those of Kafka's serializers. `format` is for headers, and for what has no other.
 * `protobuf` needs no registry: it uses the text of a .proto file, or else shows field numbers.
 * `avro` needs the text of an .avsc file. With `guesses`, `auto` shows the words and numbers in binary data.
 * @typedef {{text: string, message?: string, imports?: {name: string, text: string}[]}} Proto
 * @typedef {'auto'|'text'|'hex'|'protobuf'|'avro'|'msgpack'|'long'|'integer'|'short'|'double'|'float'|'boolean'} Format
 * @typedef {{format?: 'auto'|'text'|'hex', keyFormat?: Format, valueFormat?: Format, keyProto?: Proto, valueProto?: Proto, guesses?: boolean}} Formats
 */

/**
 * A key or a value. A missing one, as in a tombstone, is null in its place.
 * @typedef {object} Datum
 * @property {'json'|Exclude<Format, 'auto'>} kind
 * @property {string} text One line in a list; see `record` for the whole.
 * @property {number} bytes
 * @property {boolean} isCut
 * @property {string|null} schema The id of the schema that has decoded it.
 * @property {Format|null} looksLike A guess at the format of binary data.
 */

/**
 * `select` is a jq filter, as for `ottla consume --select`. A cell has its output as JSON, but a
 * string without quotes. Several outputs are an array, and none is null.
 * @typedef {{name: string, select: string}} Column
 * @typedef {{name: string, text: string, isString: boolean, isCut: boolean}} Cell
 */

/**
 * @typedef {object} KafkaRecord
 * @property {Cell[]} [cells] One for each column.
 * @property {number} partition
 * @property {Long} offset
 * @property {Long} time
 * @property {Datum|null} key
 * @property {Datum|null} value
 * @property {{name: string, value: Datum|null}[]} headers
 * @property {'committed'|'aborted'|'open'|null} transaction
 * @property {string|null} undecoded Why it is not decoded although it names a schema, or a format was chosen.
 * @property {boolean} hidesSecrets It is a record of Connect or SQL, and not shown as it is stored.
 */

/**
 * All given parts must hold. `text` and `regex` look at key, value and headers; in `text`, case
 * matters only if it has a capital. `key` is a whole key in `keyFormat`. `path` is as
 * `customer.address.city` or `items[0].price`. Its `value` is compared as JSON if it is JSON, and
 * otherwise as text. `where` is a condition in jq's language, as for `ottla consume --where`.
 * @typedef {object} Filter
 * @property {string} [text]
 * @property {string} [regex]
 * @property {string} [key]
 * @property {string} [where]
 * @property {{path: string, is: '=='|'!='|'<'|'<='|'>'|'>='|'contains', value: string}} [field]
 */

/**
 * `newest` goes backwards from the end; `oldest`, `offset` and `time` go forwards; `live` begins at
 * the end and never stops. `cursor` goes on where a scan with the same request has stopped.
 * @typedef {object} Scan
 * @property {string} topic
 * @property {number} [partition]
 * @property {'newest'|'oldest'|'offset'|'time'|'live'} [from]
 * @property {Long} [offset]
 * @property {number} [time]
 * @property {Filter} [filter]
 * @property {Column[]} [columns] At most 32. In an export, they replace the value.
 * @property {boolean} [showsSearched] Adds a column for each field that the filter names. An export does not take it.
 * @property {Formats['format']} [format]
 * @property {Format} [keyFormat]
 * @property {Format} [valueFormat]
 * @property {Proto} [keyProto]
 * @property {Proto} [valueProto]
 * @property {number} [limit] 50 unless given, and at most 500.
 * @property {string} [cursor]
 */

/**
 * Each event adds `records`. Without a filter they come in the order to show; hits of a filter come
 * as they are found, and live records oldest first. The other fields replace those of the event before.
 * @typedef {object} ScanEvent
 * @property {KafkaRecord[]} records
 * @property {Long} scanned Records that this request has looked at.
 * @property {Long} left At most so many remain.
 * @property {Long} skipped Live records that were not sent, because they came too fast.
 * @property {{partition: number, from: Long, to: Long}[]} covered Offsets `from` ≤ n < `to`, with earlier requests'.
 * @property {string|null} cursor Null when nothing remains. Every event has one, so a stopped scan can go on.
 * @property {string[]} notes Such as a partition that has no leader.
 * @property {boolean} isLast
 */

/** @type {Stream<Scan, ScanEvent>} */
export const scan = stream('records/scan');

/**
 * The latest value of each key, sorted by key; deleted keys and aborted records are left out. Events
 * tell the progress, and the last has the rows. The filter applies to the latest values.
 * @type {Stream<Formats & {topic: string, filter?: Filter, columns?: Column[], showsSearched?: boolean, offset?: number, limit?: number},
 *   {records: KafkaRecord[], keys: number, scanned: Long, left: Long, notes: string[], isLast: boolean}>}
 */
export const table = stream('records/table');

/**
 * One record. `key` and `value` are indented, in pieces to colour, and cut after 256 KB. `draft`
 * has them for editing, exactly, or null if they are too large.
 * @typedef {{key: Input|null, value: Input|null, hasAllHeaders: boolean}} Draft
 * @typedef {['plain'|'name'|'string'|'number'|'literal'|'hex'|'escape', string]} Piece
 * @typedef {{topic: string, partition: number, offset: Long}} Place
 * @type {Route<Place & Formats, {record: KafkaRecord, key: Piece[], value: Piece[], draft: Draft, isCut: boolean}>}
 */
export const record = route('record');

/**
 * `as` is a `Format` but `auto`; `json`, which removes spacing; or `schema`, which encodes JSON with the
 * latest schema of `subject` (see `topicSubjects`). In a draft it is `null` for a part that is missing.
 * @typedef {{text: string, as: string, proto?: Proto} & Partial<RecordType>} Input
 * @typedef {{name: string, value: string|null}} Header
 * @type {Change<{topic: string, partition?: number, key: Input|null, value: Input|null, headers?: Header[]}>}
 */
export const produce = route('records/produce');

/**
 * Sends a record again. What the request leaves out stays byte for byte, unless the schema of
 * another topic encodes it, which `keepsBytes` prevents. A number is the record's header at that index.
 * @type {Change<Place & {to?: string, key?: Input|null, value?: Input|null, headers?: (Header|number)[], keepsBytes?: boolean}>}
 */
export const resend = route('records/resend');

/**
 * `lines` is an exported file, of at most 16 MB. The topic's schemas encode the JSON in it, unless `keepsBytes`.
 * @type {Change<{topic: string, lines: string, keepsPartitions?: boolean, keepsBytes?: boolean}>}
 */
export const importRecords = route('records/import');

/**
 * Returns the committed records that a scan finds, as the tools' lines of JSON or as CSV. `limit` is
 * at most 100,000 here. `isCut` says that the limit or 16 MB has ended the file.
 * @type {Route<Scan & {as?: 'stored'|'decoded'|'csv'}, {file: Blob, name: string, records: number, undecoded: number, isCut: boolean}>}
 */
export const exportRecords = async (request, signal) => {
  const response = await post('records/export', request, signal);
  const header = (/** @type {string} */ name) => response.headers.get(name) ?? '';
  const [name, records, undecoded] = [header('Content-Disposition').split('"')[1], Number(header('X-Ottla-Records')), Number(header('X-Ottla-Undecoded'))];
  return { file: await response.blob(), name, records, undecoded, isCut: header('X-Ottla-Cut') === 'true' };
};

// Groups

/**
 * @typedef {object} GroupRow
 * @property {string} name
 * @property {'classic'|'consumer'|'share'|'streams'} type
 * @property {boolean} isInternal It only elects the leader of a service.
 * @property {string} protocol Such as "consumer" or "connect".
 * @property {string} state
 * @property {number|null} members
 * @property {string[]} topics The first ten.
 * @property {Long|null} lag The lag in the partitions that have a committed offset.
 * @property {Long|null} minLag
 * @property {Long|null} maxLag A partition without a committed offset counts in full. Null if there is no upper bound.
 * @property {number|null} lagSeconds The age of the oldest unread record.
 * @property {number|null} catchUpSeconds Null unless the lag is known exactly and shrinks.
 * @property {number|null} rate Records per second that it reads.
 * @property {'caught-up'|'active'|'blocked'|'stalled'|'stopped'|'inactive'|'unknown'} status As in `ottla lag`.
 * @property {string} label `state`, or Running, Blocked, Stalled or Stopped.
 * @property {string|null} idle What to show instead of `label`, such as "no members for 4m 0s".
 * @property {boolean} isStalled
 * @property {boolean} keepsUp
 * @property {number[]} trend Up to 30 recent lags, the oldest first.
 */

/** @type {Route<Paging & {type?: GroupRow['type'], internal?: boolean}, List<GroupRow>>} */
export const groups = route('groups');

/**
 * The record that a group is stuck at is `record({topic, partition, offset: firstUnread})`.
 * @typedef {{id: string, clientId: string, host: string, instanceId: string|null, assignment: {topic: string, partitions: number[]}[]}} Member
 * @typedef {{topic: string, partition: number, firstUnread: Long|null, committed: Long|null, end: Long|null, lag: Long|null, maxLag: Long|null, lagSeconds: number|null, deleted: Long, member: string|null}} GroupOffset
 * @type {Route<{group: string}, Freshness & {
 *   group: GroupRow, members: Member[], offsets: GroupOffset[], notes: {severity: 'problem'|'warning'|'info', message: string, advice: string}[],
 *   history: {times: number[], lags: (number|null)[], seconds: (number|null)[]}, denied: string[]}>}
 */
export const group = route('group');

/**
 * `value` is the offset, the shift, or the time in milliseconds. Without `topic`, all topics in
 * which the group has offsets are reset.
 * @type {Change<{group: string, topic?: string, partitions?: number[], to: 'earliest'|'latest'|'offset'|'shift'|'time', value?: Long}>}
 */
export const resetOffsets = route('group/reset');

/** @type {Change<{group: string, topic: string}>} */
export const deleteOffsets = route('group/delete-offsets');

/** @type {Change<{group: string}>} */
export const deleteGroup = route('group/delete');

// Brokers

/**
 * @typedef {{path: string, bytes: number, totalBytes: number|null, usableBytes: number|null, isOffline: boolean}} Disk
 * @typedef {{id: number, address: string|null, rack: string|null, isUp: boolean|null, leaders: number, replicas: number, notPreferred: number, disks: Disk[]}} Broker
 * @typedef {{id: number, role: 'leader'|'follower'|'observer', end: Long, lag: Long, lastFetchMs: number|null}} Voter
 * @typedef {{name: string, level: number|null, min: number, max: number, releases: (string|null)[]}} Feature `releases` names the three levels.
 * @typedef {{topic: string, partition: number, replicas: number[], adding: number[], removing: number[]}} Move
 * @typedef {{topic: string, partition: number, replicas: number[], newReplicas: number[], logDirs: {nodeId: number, logDir: string}[], state: string,
 *   reason: string, message: string, bytes: number, copiedBytes?: number, elapsedMs?: number, problem?: string|null}} BalancerMove
 * @typedef {{message: string, advice: string|null, commands?: string[]}} Advised
 * @typedef {Advised & {state: string, mode?: string|null, paused?: boolean|null, moving: BalancerMove[], planned: BalancerMove[], ended: BalancerMove[],
 *   unmended: Advised[], notes: string[]}} Balancer
 * @type {Route<{}, Freshness & {
 *   rows: Broker[], quorum: {leader: number, epoch: number, highWatermark: Long, nodes: Voter[]}|null,
 *   features: Feature[], moves: Move[], balancer: Balancer|null}>}
 */
export const brokers = route('brokers');

/** @type {Change<{type: 'preferred'|'unclean', topic?: string, partition?: number}>} Without a topic: all that need it. */
export const elect = route('brokers/elect');

/** @type {Change<{moves: {topic: string, partition: number, replicas: number[]|null}[]}>} Null cancels a move. */
export const reassign = route('brokers/reassign');

// Transactions

/**
 * One row for each open transaction, the oldest first. `id` is null if no coordinator knows it.
 * @typedef {{topic: string, partition: number, start: Long, heldBack: Long|null}} Held
 * @typedef {{id: string|null, producerId: Long, state: string, ageMs: number|null, timeoutMs: number|null, isHanging: boolean, partitions: Held[]}} Transaction
 * @type {Route<{}, {rows: Transaction[], gaps: Problem[]}>}
 */
export const transactions = route('transactions');

/** @type {Change<{id: string}|{topic: string, partition: number, start: Long}>} The second form is for one that hangs. */
export const abortTransaction = route('transaction/abort');

// Access

/**
 * The words are those of `kafka-acls --list`: TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID; LITERAL,
 * PREFIXED; READ, WRITE, DESCRIBE_CONFIGS and so on; ALLOW, DENY.
 * @typedef {{principal: string, host: string, resourceType: string, name: string, pattern: string, operation: string, permission: string}} Acl
 * @type {Route<Paging & {topic?: string}, {rows: Acl[], total: number, all: number}>} By principal. `topic` keeps those that apply to it.
 */
export const acls = route('acls');

/** @type {Change<{acls: Acl[]}>} */
export const createAcls = route('acls/create');

/** @type {Change<{acls: Acl[]}>} */
export const deleteAcls = route('acls/delete');

/**
 * May this user do that? `rules` are the ACLs that decide.
 * @type {Route<{principal: string, host?: string, operation: string, resourceType: string, name: string}, {isAllowed: boolean, sentences: string[], rules: Acl[]}>}
 */
export const may = route('acls/may');

/** @type {Route<{}, {rows: {name: string, credentials: {mechanism: string, iterations: number}[]}[], hasSingleStore: boolean}>} */
export const users = route('users');

/** @type {Change<{user: string, mechanism: 'SCRAM-SHA-256'|'SCRAM-SHA-512', password: string}>} */
export const setUser = route('user/set');

/** @type {Change<{user: string, mechanism: 'SCRAM-SHA-256'|'SCRAM-SHA-512'}>} */
export const deleteUser = route('user/delete');

/**
 * In an entity, null is the default for all. Values are such as `producer_byte_rate`.
 * @typedef {{user?: string|null, 'client-id'?: string|null, ip?: string|null}} Entity
 * @type {Route<{}, {rows: {entity: Entity, values: Record<string, number>}[]}>}
 */
export const quotas = route('quotas');

/** @type {Change<{entity: Entity, changes: Record<string, number|null>}>} Null removes a quota. */
export const alterQuotas = route('quotas/alter');

// Schemas

/**
 * Sorted by name.
 * @typedef {{name: string, type: string|null, version: number|null, id: number|null}} SubjectRow
 * @type {Route<Paging, {rows: SubjectRow[], total: number, all: number, level: string|null}>}
 */
export const subjects = route('subjects');

/**
 * @typedef {{name: string, subject: string, version: number}} Reference
 * @typedef {{version: number, id: number, type: string, text: string, references: Reference[]}} Schema
 * @type {Route<{subject: string, version?: number}, {versions: number[], schema: Schema, level: string|null, hasOwnLevel: boolean, referencedBy: number[]}>}
 */
export const subject = route('subject');

/** @type {Route<RecordType, {text: string}>} An example record, as JSON. */
export const sample = route('subject/sample');

/**
 * The lines of two versions, for showing them side by side.
 * @typedef {{change: 'same'|'removed'|'added', text: string}} DiffLine
 * @type {Route<{subject: string, from: number, to: number}, {lines: DiffLine[]}>}
 */
export const diffSchemas = route('subject/diff');

/**
 * @typedef {{subject: string, type: 'AVRO'|'PROTOBUF'|'JSON', text: string, references?: Reference[]}} NewSchema
 * @type {Route<NewSchema, {isCompatible: boolean, reasons: string[]}>}
 */
export const checkSchema = route('subject/check');

/** @type {Change<NewSchema>} */
export const registerSchema = route('subject/register');

/** @type {Change<{subject: string, level: string}>} */
export const setLevel = route('subject/level');

/** @type {Change<{subject: string, version?: number}>} Deletes softly: records stay readable. */
export const deleteSubject = route('subject/delete');

// Connect

/**
 * `lag` and `lagSeconds` are those of a sink's group. `delayMs` is a mirror's. `behindAgeMs` is the age
 * of the measurement `behindMs`, or null if that is current.
 * @typedef {{trace: string|null, lastError: {message: string, timeMs: number}|null}} Troubles
 * @typedef {{lag: Long|null, behindMs: number|null, behindAgeMs: number|null, recordAgeMs: number|null, commitTimeMs: number|null, heldPartitions: number}} Progress
 * @typedef {Troubles & {id: number, state: string, worker: string, progress: Progress}} Task
 * @typedef {Troubles & {name: string, type: string, class: string, state: string, tasks: Task[], lag: Long|null, minLag: Long|null, maxLag: Long|null, lagSeconds: number|null, delayMs: number|null, deadLetterTopic: string|null, ledgerEntries: number, isJar: boolean, isDegraded: boolean}} ConnectorRow
 * @type {Route<Paging, {rows: ConnectorRow[], total: number, all: number}>}
 */
export const connectors = route('connectors');

/**
 * A secret's value is null, unless it is a reference such as `${file:…}`. Offsets are JSON as text.
 * @typedef {{offset: string|null, timeMs: number}} Sighting
 * @type {Route<{connector: string}, {
 *   ledger: {table: string, column: string|null, count: Long|null, problem: string, cure: string, commands: string[], first: Sighting, last: Sighting}[],
 *   snapshots: {table: string, state: string, rows: Long|null, error: string|null}[],
 *   connector: ConnectorRow, config: {name: string, value: string|null, isSecret: boolean}[],
 *   topics: string[], group: string|null, offsets: {partition: string, offset: string}[]}>}
 */
export const connector = route('connector');

/** @type {Route<{}, {rows: {class: string, type: string, version: string}[]}>} */
export const plugins = route('connectors/plugins');

/**
 * `changes` has only changed keys, or all for a new connector; null removes one. Validating and
 * configuring need `allowsConnectors`.
 * @typedef {{connector: string, changes: Record<string, string|null>}} ConnectorChanges
 * @type {Route<ConnectorChanges, {errors: {name: string, message: string}[], keys: {name: string, isRequired: boolean, isSecret: boolean, default: string|null, doc: string}[]}>}
 */
export const validateConnector = route('connector/validate');

/** @type {Change<ConnectorChanges & {isNew?: boolean}>} */
export const configureConnector = route('connector/configure');

/** @type {Change<{connector: string, action: 'pause'|'resume'|'stop'|'restart'|'delete', task?: number}>} */
export const controlConnector = route('connector/control');

/** @type {Change<{connector: string, table: string}>} */
export const clearLedger = route('connector/clear-ledger');

/** Parses JSON that a user has pasted. Numbers become text, so that they keep their digits. */
export const parsePasted = (/** @type {string} */ text) => JSON.parse(text.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g, (it) => (it.startsWith('"') ? it : `"${it}"`)));

/**
 * `example` is the newest dead letter of a cause. `waiting` counts those not yet sent back.
 * @typedef {{cause: string, stage: string, message: string, count: number, firstTime: Long, lastTime: Long, example: Place}} Cause
 * @type {Route<{connector: string}, {topic: string, waiting: number, causes: Cause[], notes: string[]}>}
 */
export const deadLetters = route('connector/dead-letters');

/** @type {Change<{connector: string}>} Sends the waiting dead letters back to their topics. */
export const replay = route('connector/replay');

// SQL

/** @type {Route<{}, {sources: {name: string, type: 'STREAM'|'TABLE', topic: string, format: string}[], queries: {id: string, state: string, dropsRecords: boolean, text: string, sinks: string[]}[]}>} */
export const sqlCatalog = route('sql/catalog');

/**
 * Tells which function takes the text: `sqlQuery` for one statement that only reads (SELECT, SHOW,
 * DESCRIBE, EXPLAIN), and `sqlExecute` for anything else. Without a server, declarations may precede
 * that statement. A query with EMIT is endless, and runs until it is aborted. A syntax error throws.
 * @type {Route<{sql: string}, {isChange: boolean, isEndless: boolean, canExport: boolean}>}
 */
export const sqlKind = route('sql/kind');

/**
 * Each event adds rows, warnings and notices to those before.
 * @typedef {object} SqlEvent
 * @property {'server'|'topics'|'standIn'} origin Who answers. `standIn` is the topics, with the server's columns.
 * @property {{name: string, type: string}[]|null} columns They come once, no later than the first row.
 * @property {(string|null)[][]} rows Cells are text, and null is NULL.
 * @property {string} [csv] With `asCsv`, the next part of the file, instead of rows.
 * @property {string[]} warnings Why the result may be wrong or incomplete.
 * @property {string[]} notices
 * @property {string|null} progress
 * @property {Long} skipped The rows of an endless query that came too fast.
 * @property {boolean} isCut The result has more rows than the console shows.
 * @property {boolean} isLast
 */

/** @type {Stream<{sql: string, fromStart?: boolean, asCsv?: boolean}, SqlEvent>} */
export const sqlQuery = stream('sql/query');

/** @type {Change<{sql: string, fromStart?: boolean}>} */
export const sqlExecute = route('sql/execute');
