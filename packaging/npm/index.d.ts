/** What a broker is started with. */
export interface Options {
  /** Properties of Kafka's server.properties, such as `{ "num.partitions": 3 }`. */
  properties?: Record<string, string | number | boolean>;
  /** A directory to keep the data in; a temporary one without it. */
  data?: string;
}

/** A broker on a free port. */
export interface Broker {
  /** The address for clients, as HOST:PORT. */
  readonly bootstrapServers: string;
  /** Ends the broker and waits for it. */
  stop(): Promise<void>;
}

/** Starts a broker. It ends with `stop`, or with this process. */
export function start(options?: Options): Promise<Broker>;

/** The path of the program, which is the broker and every tool. */
export const program: string;

/**
 * Returns a directory with kafka-topics, kafka-console-producer and so on. Only this user can enter
 * it. It holds links, and stays after this process has ended.
 */
export function tools(): string;
