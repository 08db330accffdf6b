// The means to send a request, in a browser or in Node.

import { concat, type Data } from "./values.js";

export type Fetch = (url: string, init: RequestInit) => Promise<Response>;

export interface Outgoing {
  method: string;
  headers: Record<string, string>;
  body?: Data;
}

/** A response without its body. */
export interface Head {
  status: number;
  type?: string;
  headers: { get(name: string): string | null | undefined };
}

/** A request under way. `result` fails as soon as `abort` is called. */
export interface Attempt {
  result: Promise<[Head, Uint8Array]>;
  abort(reason: Error): void;
}

/** Starts a request. It calls `onProgress` at each sign that the server is alive. */
export type Send = (target: string, request: Outgoing, onProgress: () => void) => Attempt;

/** Sends the requests for an endpoint with the browser's `fetch`, or the caller's. */
export function sendWith(fetch: Fetch, endpoint: string): Send {
  return (target, request, onProgress) => {
    const attempt = new AbortController();
    const read = async (): Attempt["result"] => {
      const init = { ...request, signal: attempt.signal, redirect: "manual", cache: "no-store" };
      const response = await fetch(endpoint + target, init as RequestInit);
      const reader = response.body?.getReader();
      const chunks: Uint8Array[] = [];
      for (let part = await reader?.read(); part?.value; part = await reader?.read()) {
        chunks.push(part.value);
        onProgress();
      }
      return [response, concat(chunks)];
    };
    return { result: read(), abort: (reason) => attempt.abort(reason) };
  };
}

export interface Connector {
  token: string;
  /** True if the token comes from a file that can get another content, unlike a pipe. */
  isTokenRenewable?: boolean;
  senderFor(endpoint: string): Send;
  /** Reads the token and the certificates again, unless that was done after the time `since`. */
  refresh?(since: number): Promise<void> | undefined;
  /** The time at which the token or the certificates were last found to have changed. */
  changed?: number;
  /** Stops using the connections of an endpoint, because a request from the time `sent` failed. */
  reconnect?(endpoint: string, sent: number): void;
  close?(): Promise<void>;
}

/** The token, the names of the files with credentials, and the servers that they are for. */
export type Credentials = {
  token: string;
  tokenFile?: string;
  ca?: string;
  tls?: string;
  endpoints: readonly string[];
};
