/** What a broker is started with. */
export interface Options {
  /** Properties of Kafka's server.properties, such as `{ "num.partitions": 3 }`. */
  properties?: Record<string, string | number | boolean>;
  /** A directory to keep the data in; a temporary one without it. */
  data?: string;
  /** Topics to create: their names, the number of partitions by name, or the path of a topics file. */
  topics?: readonly string[] | Record<string, number> | string;
  /** Also runs a Schema Registry. */
  schemaRegistry?: boolean;
  /** The size of the cluster, from 1 to 9. */
  nodes?: number;
}

/** A broker on a free port, or a cluster of several nodes. */
export interface Broker {
  /** The address for clients, as HOST:PORT. Those of several nodes are separated by commas. */
  readonly bootstrapServers: string;
  /** The URL of the Schema Registry, if it runs. */
  readonly schemaRegistryUrl?: string;
  /** Returns what the broker has written to its log, up to the last million characters. */
  log(): string;
  /** Shuts all nodes and the registry down, and starts them with their data on the same ports. */
  restart(): Promise<void>;
  /** Ends the broker, waits for it, and deletes its temporary data. */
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
