"""Creates key sets and tokens in the shapes that identity providers document, with the values of docs/operate/identity-providers.md.

Prints a JSON object. For each provider it has `keys`, a token that is `accepted`, and tokens that are `refused`, by error code.
"""

import json
import time
from dataclasses import dataclass, field
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa

GRANTS = [{"bucket": "default", "prefix": "user/7/", "permissions": ["create", "append", "read"]}]
Json = dict[str, Any]


@dataclass
class Provider:
    claims: Json
    # Other claims of a token that must be refused, such as an ID token, and the error code.
    wrong: tuple[Json, str]
    key: Json = field(default_factory=lambda: {"alg": "RS256", "use": "sig"})
    other_keys: list[Json] = field(default_factory=list)


ENTRA = "https://login.microsoftonline.com/{}/v2.0"
CHAIN = {"x5c": ["MIIC"], "x5t": "dGh1bWI"}
PROVIDERS = {
    "Keycloak": Provider(
        {
            "iss": "https://id.example.com/realms/REALM",
            "aud": ["ursula", "account"],
            "typ": "Bearer",
            "azp": "web",
            "scope": "openid profile",
            "realm_access": {"roles": ["offline_access"]},
            "ursula_grants": GRANTS,
        },
        ({"typ": "ID"}, "token_malformed"),
        {"alg": "RS256", "use": "sig", **CHAIN},
        [{"kid": "other", "kty": "RSA", "alg": "RSA-OAEP", "use": "enc", "n": "AQAB", "e": "AQAB"}],
    ),
    "Auth0": Provider(
        {
            "iss": "https://TENANT.auth0.com/",
            "aud": ["https://streams.example.com", "https://TENANT.auth0.com/userinfo"],
            "azp": "CLIENT_ID",
            "permissions": ["read:invoices"],
            "https://streams.example.com/grants": GRANTS,
        },
        ({"aud": "CLIENT_ID"}, "token_audience"),
        {"alg": "RS256", "use": "sig", **CHAIN},
    ),
    "Amazon Cognito": Provider(
        {
            "iss": "https://cognito-idp.REGION.amazonaws.com/POOL_ID",
            "client_id": "MOBILE_CLIENT_ID",
            "token_use": "access",
            "scope": "aws.cognito.signin.user.admin",
            "cognito:groups": ["staff"],
            "ursula_grants": json.dumps(GRANTS),
        },
        ({"token_use": "id"}, "token_malformed"),
    ),
    "Microsoft Entra ID": Provider(
        {
            "iss": ENTRA.format("TENANT_ID"),
            "aud": "API_CLIENT_ID",
            "tid": "TENANT_ID",
            "ver": "2.0",
            "scp": "streams",
            "roles": ["reader"],
            "ursula_grants": json.dumps(GRANTS),
        },
        ({"iss": ENTRA.format("OTHER"), "tid": "OTHER"}, "token_issuer"),
        {"use": "sig", "issuer": ENTRA.format("{tenantid}"), "cloud_instance_name": "microsoftonline.com", **CHAIN},
    ),
    "Clerk": Provider(
        {"iss": "https://clerk.example.com", "aud": "ursula", "azp": "https://example.com", "ursula_grants": GRANTS},
        ({"ursula_grants": [{**GRANTS[0], "prefix": None}]}, "token_malformed"),
    ),
    "Supabase": Provider(
        {
            "iss": "https://PROJECT.supabase.co/auth/v1",
            "aud": "authenticated",
            "role": "authenticated",
            "app_metadata": {"provider": "email", "ursula_grants": GRANTS},
            "user_metadata": {"ursula_grants": [{"bucket": "*", "permissions": ["create"]}]},
        },
        ({"app_metadata": {"provider": "email"}}, "token_malformed"),
        {"alg": "ES256", "use": "sig", "key_ops": ["verify"], "ext": True},
    ),
}


def issue(provider: Provider) -> Json:
    algorithm = provider.key.get("alg", "RS256")
    key = ec.generate_private_key(ec.SECP256R1()) if algorithm == "ES256" else rsa.generate_private_key(65537, 2048)
    public = jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), as_dict=True)

    def sign(changes: Json) -> str:
        claims = {"sub": "7", "iat": int(time.time()), "exp": int(time.time()) + 600, **provider.claims, **changes}
        return jwt.encode(claims, key, algorithm=algorithm, headers={"kid": "1"})

    refused = [provider.wrong, ({"iss": "https://other.example"}, "token_issuer")]
    return {
        "keys": {"keys": [*provider.other_keys, {**public, **provider.key, "kid": "1"}]},
        "accepted": sign({}),
        "refused": [[sign(changes), code] for changes, code in refused],
    }


if __name__ == "__main__":
    print(json.dumps({name: issue(provider) for name, provider in PROVIDERS.items()}))
