// The means to send a request, in a browser or in Node.

export type Fetch = (url: string, init: RequestInit) => Promise<Response>;

export interface Connector {
  token: string;
  fetchFor(endpoint: string): Fetch;
  /** Reads the token and the certificates again, unless that was done after the time `since`. */
  refresh?(since: number): Promise<void> | undefined;
  /** The time at which the token or the certificates were last found to have changed. */
  changed?: number;
  /** Stops using the connections of an endpoint, because a request from the time `sent` failed. */
  reconnect?(endpoint: string, sent: number): void;
  close?(): Promise<void>;
}

/** The token, and the names of the files with credentials. */
export type Credentials = { token: string; tokenFile?: string; ca?: string; tls?: string };
