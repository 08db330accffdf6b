// The means to send a request, in a browser or in Node.

export type Fetch = (url: string, init: RequestInit) => Promise<Response>;
export type Connector = { fetch: Fetch; close?: () => Promise<void> };
