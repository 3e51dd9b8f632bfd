// A minimal OpenID Connect provider for tests. It asks only for a name, and remembers no login.
import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import https from "node:https";
import { text } from "node:stream/consumers";

// Listens at the origin `issuer` with the options `tls`. `groups` has the groups of each user.
export async function startProvider(issuer, tls, groups) {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");
  const logins = new Map();
  const routes = {
    "/.well-known/openid-configuration": () => ({
      issuer, authorization_endpoint: `${issuer}/authorize`, token_endpoint: `${issuer}/token`,
      jwks_uri: `${issuer}/keys`, response_types_supported: ["code"],
    }),
    "/keys": () => ({ keys: [{ ...publicKey.export({ format: "jwk" }), kid: "1", use: "sig" }] }),
    "/token": (form) => {
      const { user, nonce, client_id } = logins.get(form.get("code"));
      const iat = Math.floor(Date.now() / 1000);
      const signed = `${encode({ alg: "RS256", kid: "1" })}.${encode({
        iss: issuer, sub: user, aud: client_id, nonce, iat, exp: iat + 600,
        preferred_username: user, groups: groups[user],
      })}`;
      const signature = sign("sha256", Buffer.from(signed), privateKey).toString("base64url");
      return { id_token: `${signed}.${signature}`, access_token: "unused", token_type: "Bearer" };
    },
  };
  const server = https.createServer(tls, async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, issuer);
    const form = new URLSearchParams(await text(request));
    if (routes[pathname]) {
      response.writeHead(200, { "Content-Type": "application/json" })
        .end(JSON.stringify(routes[pathname](form)));
    } else if (!form.has("user")) {
      response.writeHead(200, { "Content-Type": "text/html" })
        .end('<form method="post"><input id="who" name="user"></form>');
    } else {
      const code = randomUUID();
      logins.set(code, { ...Object.fromEntries(searchParams), user: form.get("user") });
      const query = new URLSearchParams({ code, state: searchParams.get("state") });
      response.writeHead(303, { Location: `${searchParams.get("redirect_uri")}?${query}` }).end();
    }
  });
  const { hostname, port } = new URL(issuer);
  await once(server.listen(port, hostname), "listening");
  return server;
}
