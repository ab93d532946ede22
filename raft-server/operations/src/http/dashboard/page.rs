//! The page with its style and its script, and the policy that permits only those.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use raft_server_protocol::program_name::PROGRAM;
use ring::digest::{SHA256, digest};

const STYLE: &str = concat!(include_str!("page.css"), include_str!("diagram.css"));
const SCRIPT: &str = concat!(
    "\"use strict\";\n",
    include_str!("elements.js"),
    include_str!("quantities.js"),
    include_str!("charts.js"),
    include_str!("members.js"),
    include_str!("hosts.js"),
    include_str!("diagram.js"),
    include_str!("page.js"),
);

/// The whole page.
pub(super) static HTML: LazyLock<String> = LazyLock::new(|| {
    PROGRAM
        .named_in(include_str!("page.html"))
        .replacen("<style></style>", &format!("<style>{STYLE}</style>"), 1)
        .replacen("<script></script>", &format!("<script>{SCRIPT}</script>"), 1)
});

/// The `Content-Security-Policy`. With trusted types the browser refuses to parse any text as HTML.
pub(super) static POLICY: LazyLock<String> = LazyLock::new(|| {
    let hash = |text: &str| STANDARD.encode(digest(&SHA256, text.as_bytes()));
    format!(
        "default-src 'none'; script-src 'sha256-{}'; style-src 'sha256-{}'; connect-src 'self'; \
         img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types 'none'",
        hash(SCRIPT),
        hash(STYLE),
    )
});
