// The token behind the secrets and JWTs that follow each other in a file, or from a function.
// Sessions and idempotency keys belong to a token. So their requests take a new secret only on the
// condition, which the server checks, that it is one of the same token.

/** A token, with the last secret that was accepted for it. */
export class Identity {
  id?: string;
  /** A later secret that was refused as one of this token. */
  #foreign = "";

  constructor(public secret: string) {}

  /** Returns the secret for the next request. */
  offer(latest: string): string {
    return this.id && latest !== this.#foreign ? latest : this.secret;
  }

  refuse(secret: string): void {
    this.#foreign = secret === this.secret ? "" : secret;
  }
}

/** The tokens that a client has used. */
export class Identities {
  #current = new Identity("");
  readonly #byId = new Map<string, Identity>();

  /** Returns the token for a request that may use any. */
  current(latest: string): Identity {
    if (this.#current.secret !== latest) this.#current = new Identity(latest);
    return this.#current;
  }

  /** Records that a secret has acted as the token with an id, and returns that token. */
  accept(identity: Identity, secret: string, id: string, latest: string): Identity {
    const known = this.#byId.get(id) ?? identity;
    this.#byId.set(id, known);
    known.id = identity.id = id;
    if (secret === latest) known.secret = secret;
    if (known.secret === this.#current.secret) this.#current = known;
    return known;
  }
}
