//! The settings that only one kind of program has.

use super::log_store::LogStoreKind;
use super::program_kind::ProgramKind;
use super::settings::{OF_ONE_KIND, Settings};

impl ProgramKind {
    /// Whether the program has this setting.
    #[must_use]
    pub fn has(self, key: &str) -> bool {
        OF_ONE_KIND.iter().all(|&(known, kind)| known != key || kind == self)
    }

    /// Fills in the defaults of this kind, or names what is set for the other kind.
    pub(super) fn adapt(self, settings: &mut Settings) -> Result<(), String> {
        if let Some(key) = settings.given().find(|key| !self.has(key)) {
            let other =
                if self == Self::Typed { "the key-value server" } else { "a typed service" };
            return Err(format!("only {other} has the setting {key}: remove it"));
        }
        let mut roles = settings.roles.iter().flat_map(|roles| &roles.0);
        let (is_wrong, rights) = match self {
            Self::KeyValue => (roles.any(|it| it.query || it.command), "`read`, `write`"),
            Self::Typed => {
                settings.log_store = Some(LogStoreKind::Files);
                (roles.any(|it| it.read.len() + it.write.len() > 0), "`query`, `command`")
            }
        };
        if is_wrong {
            Err(format!("[[roles]] of this program grant only {rights} and `administer`"))
        } else {
            Ok(())
        }
    }
}
