// An OpenID provider on loopback. Its login page takes any name, and asks for no consent.

import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";
import Oidc from "oidc-provider";

export const CLIENT_ID = "copycat-dashboard";
export const REFUSAL = "<img src=x> is not welcome";

const HOUR_S = 3600;
const LOGIN_PAGE = `<!doctype html><link rel="icon" href="data:,"><form method="post">
  <label>Login <input name="login"></label>
  <button>Log in</button><button name="refuse" value="1">Refuse</button></form>`;

export class Provider {
  /** The lifetime of the next ID tokens. */
  lifetimeS = HOUR_S;
  givesRefreshTokens = true;
  isTokenEndpointDown = false;
  /** @type {string[]} The type of each grant that it has answered with tokens. */
  grants = [];
  /** @type {string[]} The URLs to which it has sent browsers back. */
  callbacks = [];
  revocations = 0;

  /**
   * @param {string} redirectUri
   * @param {Record<string, {email: string, groups: string[]}>} people by their login
   * @param {{cert: Buffer, key: Buffer}} [tls]
   */
  static async start(redirectUri, people, tls) {
    const server = tls ? https.createServer(tls) : http.createServer();
    await once(server.listen(0, "127.0.0.1"), "listening");
    // For a browser, a name is another site than the cluster's address. Servers need TLS for one.
    const url = `${tls ? "https://localhost" : "http://127.0.0.1"}:${server.address().port}`;
    return new Provider(server, url, redirectUri, people);
  }

  /**
   * @param {http.Server} server @param {string} url
   * @param {string} redirectUri @param {Record<string, object>} people
   */
  constructor(server, url, redirectUri, people) {
    this.server = server;
    this.url = url;
    const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
    const client = {
      client_id: CLIENT_ID,
      token_endpoint_auth_method: "none",
      grant_types: ["authorization_code", "refresh_token"],
      redirect_uris: [redirectUri],
    };
    const lasting = ["AccessToken", "Grant", "Interaction", "RefreshToken", "Session"];
    this.oidc = new Oidc(url, {
      clients: [client],
      jwks: { keys: [privateKey.export({ format: "jwk" })] },
      claims: { email: ["email"], groups: ["groups"] },
      conformIdTokenClaims: false,
      features: { devInteractions: { enabled: false }, revocation: { enabled: true } },
      findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...people[sub] }) }),
      issueRefreshToken: () => this.givesRefreshTokens,
      ttl: {
        ...Object.fromEntries(lasting.map((name) => [name, HOUR_S])),
        IdToken: () => this.lifetimeS,
      },
    });
    this.oidc.on("grant.success", (context) => this.grants.push(context.oidc.params.grant_type));
    this.oidc.on("grant.revoked", () => {
      this.revocations += 1;
    });
    const answer = this.oidc.callback();
    server.on("request", (request, response) => {
      response.on("finish", () => {
        const location = String(response.getHeader("location"));
        if (location.startsWith(redirectUri)) this.callbacks.push(location);
      });
      if (request.url.startsWith("/interaction/")) void this.interact(request, response);
      else if (request.url === "/token" && this.isTokenEndpointDown)
        response.writeHead(503, { "Access-Control-Allow-Origin": "*" }).end();
      else answer(request, response);
    });
  }

  /** @param {http.IncomingMessage} request @param {http.ServerResponse} response */
  async interact(request, response) {
    if (request.method === "GET") {
      response.writeHead(200, { "Content-Type": "text/html" }).end(LOGIN_PAGE);
      return;
    }
    const form = new URLSearchParams(await text(request));
    const { params } = await this.oidc.interactionDetails(request, response);
    const accountId = form.get("login");
    const grant = new this.oidc.Grant({ accountId, clientId: CLIENT_ID });
    grant.addOIDCScope(params.scope);
    const result = form.has("refuse")
      ? { error: "access_denied", error_description: REFUSAL }
      : { login: { accountId }, consent: { grantId: await grant.save() } };
    await this.oidc.interactionFinished(request, response, result);
  }

  reset() {
    this.lifetimeS = HOUR_S;
    this.givesRefreshTokens = true;
    this.isTokenEndpointDown = false;
    this.grants = [];
    this.callbacks = [];
    this.revocations = 0;
  }

  stop() {
    this.server.close();
    this.server.closeAllConnections();
  }
}
