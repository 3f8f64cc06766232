//! `/`: one page with its own script and style, which loads nothing from elsewhere.

use base64ct::{Base64, Encoding};
use sha2::{Digest, Sha256};
use std::sync::LazyLock;

/// `page.html` with the style and the script in their elements.
pub static HTML: LazyLock<String> = LazyLock::new(|| {
    include_str!("page.html").replacen("<style>", &format!("<style>{STYLE}"), 1).replacen(
        "<script>",
        &format!("<script>{SCRIPT}"),
        1,
    )
});

const STYLE: &str = include_str!("page/style.css");
/// The files share one scope. Only the last one asks the server.
const SCRIPT: &str = concat!(
    include_str!("page/text.js"),
    include_str!("page/charts.js"),
    include_str!("page/service.js"),
    include_str!("page/cluster.js"),
    include_str!("page/usage.js"),
    include_str!("page/main.js"),
);

/// The page's `Content-Security-Policy`: its own script and style run, and no others. It talks to this server alone.
pub fn policy() -> String {
    let [script, style] = [SCRIPT, STYLE].map(|text| Base64::encode_string(&Sha256::digest(text)));
    format!(
        "default-src 'none'; connect-src 'self'; script-src 'sha256-{script}'; style-src 'sha256-{style}'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_small_and_names_no_other_host() {
        assert!(HTML.len() <= 64 * 1024, "{} bytes", HTML.len());
        for word in [
            "http:",
            "https:",
            "//cdn",
            "innerHTML",
            "outerHTML",
            "insertAdjacent",
            "document.write",
            "eval(",
        ] {
            assert!(!HTML.contains(word), "the page has {word}");
        }
        assert_eq!((HTML.matches("<script").count(), HTML.matches("<style").count()), (1, 1));
        for element in [format!("<script>{SCRIPT}</script>"), format!("<style>{STYLE}</style>")] {
            assert!(HTML.contains(&element), "an element has other text than the policy allows");
        }
        assert!(policy().contains("script-src 'sha256-"));
    }
}
