"""Authentication and authorization: tokens, roles and OpenID Connect.

Start reading at `dependencies.py`, which finds the caller of each API request and checks its role.
`foretell.server.web.access` does the same for pages.

- `tokens.py`: Foretell's own tokens, and the roles.
- `oidc.py`: tokens that an identity provider gives to CI jobs.
- `sign_in.py`: signing people in at an identity provider.
- `issuer.py`: the provider's keys and the signature check, for both of the above.
- `provider_errors.py`: a provider's error as text without credentials.
- `sessions.py`: browser sessions and one-time sign-in links.
- `slugs.py`: which slugs a workspace can take, given the settings that name them.
"""
