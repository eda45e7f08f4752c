//! Parses and expands values that contain config provider references.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use super::error::ProviderError;
use super::files::{read_directory_entry, read_property};
use super::grants::Grants;
use super::mounted::{CONFIG_MAPS, Mount, MountedKey, SECRETS};
use super::secret_store::SecretStore;
use crate::config::environment::Environment;
use crate::config::limits::Expansions;

/// The config providers by name, and the environment that the `env` provider reads.
pub(in crate::config) struct Providers<'e> {
    kinds: BTreeMap<String, ConfigProviderKind>,
    unsupported: BTreeMap<String, SecretStore>,
    environment: &'e Environment,
    /// The limits on a registered connector.
    grants: Option<&'e Grants>,
    pub(in crate::config) expansions: Expansions,
}

/// The supported providers.
#[derive(Debug, Clone, Copy)]
enum ConfigProviderKind {
    /// `FileConfigProvider`: keys of properties files.
    File,
    /// `DirectoryConfigProvider`: files in a directory.
    Directory,
    /// `EnvVarConfigProvider`.
    Env,
    /// `KubernetesSecretConfigProvider` or `KubernetesConfigMapConfigProvider`.
    Mounted(Mount),
}

impl<'e> Providers<'e> {
    /// Creates the built-in providers under their usual names.
    pub(in crate::config) fn new(environment: &'e Environment) -> Self {
        let builtins = [
            ("file", ConfigProviderKind::File),
            ("dir", ConfigProviderKind::Directory),
            ("env", ConfigProviderKind::Env),
            ("secrets", ConfigProviderKind::Mounted(SECRETS)),
            ("configmaps", ConfigProviderKind::Mounted(CONFIG_MAPS)),
            // Strimzi configures these in every worker.
            ("strimzisecrets", ConfigProviderKind::Mounted(SECRETS)),
            ("strimzifile", ConfigProviderKind::File),
            ("strimzidir", ConfigProviderKind::Directory),
            ("strimzienv", ConfigProviderKind::Env),
        ];
        Self {
            kinds: builtins.map(|(name, kind)| (name.to_owned(), kind)).into(),
            unsupported: BTreeMap::new(),
            environment,
            grants: None,
            expansions: Expansions::default(),
        }
    }

    /// Creates the providers of a registered connector, which has none until they are registered.
    pub(in crate::config) fn restricted(environment: &'e Environment, grants: &'e Grants) -> Self {
        Self {
            kinds: BTreeMap::new(),
            grants: Some(grants),
            ..Self::new(environment)
        }
    }

    /// Registers a provider if the key is `config.providers.NAME.class`.
    pub(in crate::config) fn register(&mut self, key: &str, value: &str) {
        let rest = key.strip_prefix("config.providers.");
        let Some(name) = rest.and_then(|rest| rest.strip_suffix(".class")) else {
            return;
        };
        let kind = match value.rsplit('.').next() {
            Some("FileConfigProvider") => ConfigProviderKind::File,
            Some("DirectoryConfigProvider") => ConfigProviderKind::Directory,
            Some("EnvVarConfigProvider") => ConfigProviderKind::Env,
            Some("KubernetesSecretConfigProvider") => ConfigProviderKind::Mounted(SECRETS),
            Some("KubernetesConfigMapConfigProvider") => ConfigProviderKind::Mounted(CONFIG_MAPS),
            _ => {
                // Other secret stores are often given the same name.
                if matches!(self.kinds.get(name), Some(ConfigProviderKind::Mounted(_))) {
                    self.kinds.remove(name);
                }
                self.unsupported
                    .insert(name.to_owned(), SecretStore::from_provider(value));
                return;
            }
        };
        self.kinds.insert(name.to_owned(), kind);
    }
}

/// A value with provider references, which can be expanded repeatedly. Environment variables are
/// resolved once, because they cannot change at run time. Files are reread on every expansion.
#[derive(Debug, Clone)]
pub(in crate::config) struct Template(Vec<TemplatePart>);

#[derive(Clone)]
enum TemplatePart {
    Text(String),
    /// A key of a properties file.
    Property {
        file: PathBuf,
        key: String,
    },
    /// A file in a directory.
    File {
        dir: PathBuf,
        name: String,
    },
    Mounted(MountedKey),
}

/// Omits the text, because it may be a secret.
impl fmt::Debug for TemplatePart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Part")
    }
}

impl Template {
    /// Parses a value. Returns `None` if it contains no provider reference.
    pub(in crate::config) fn parse(
        text: &str,
        providers: &Providers<'_>,
    ) -> Result<Option<Self>, ProviderError> {
        let mut parts = Vec::new();
        let mut literal = String::new();
        let mut has_reference = false;
        let mut rest = text;
        while let Some((before, after)) = rest.split_once("${")
            && let Some((body, remainder)) = after.split_once('}')
        {
            literal.push_str(before);
            if let Some((provider, reference)) = body.split_once(':') {
                parts.push(TemplatePart::Text(std::mem::take(&mut literal)));
                parts.push(TemplatePart::parse(provider, reference, providers)?);
                has_reference = true;
            } else {
                literal.extend(["${", body, "}"]);
            }
            rest = remainder;
        }
        literal.push_str(rest);
        parts.push(TemplatePart::Text(literal));
        Ok(has_reference.then_some(Self(parts)))
    }

    /// Expands all references. Expansion is not recursive.
    pub(in crate::config) fn expand(
        &self,
        expansions: &Expansions,
    ) -> Result<String, ProviderError> {
        let mut output = String::new();
        for part in &self.0 {
            match part {
                TemplatePart::Text(text) => output.push_str(text),
                TemplatePart::Property { file, key } => {
                    output.push_str(&read_property(file, key, expansions)?)
                }
                TemplatePart::File { dir, name } => {
                    output.push_str(&read_directory_entry(dir, name, expansions)?)
                }
                TemplatePart::Mounted(key) => output.push_str(&key.read(expansions)?),
            }
        }
        Ok(output)
    }

    /// Returns the current value from the providers.
    ///
    /// # Errors
    /// Returns a message that names the failed lookup and its fix.
    pub(in crate::config) fn read(&self) -> Result<String, String> {
        self.expand(&Expansions::default())
            .map_err(|error| format!("{error}; {}", error.remedy()))
    }

    /// Returns whether the value is constant because it does not depend on any file.
    pub(in crate::config) fn is_constant(&self) -> bool {
        self.0
            .iter()
            .all(|part| matches!(part, TemplatePart::Text(_)))
    }
}

impl TemplatePart {
    pub(in crate::config) fn parse(
        provider: &str,
        reference: &str,
        providers: &Providers<'_>,
    ) -> Result<Self, ProviderError> {
        let (path, key) = reference.split_once(':').unwrap_or(("", reference));
        if let Some(grants) = providers.grants {
            grants.check(provider, path, key)?;
        }
        let Some(kind) = providers.kinds.get(provider) else {
            let store = providers.unsupported.get(provider).copied();
            return Err(ProviderError::UnknownProvider {
                provider: provider.to_owned(),
                store: store.unwrap_or_else(|| SecretStore::from_provider(provider)),
            });
        };
        if key.is_empty() {
            let provider = provider.to_owned();
            return Err(ProviderError::EmptyKey { provider });
        }
        let missing_path = || ProviderError::MissingPath { path: key.into() };
        match kind {
            ConfigProviderKind::File if path.is_empty() => Err(missing_path()),
            ConfigProviderKind::Directory if path.is_empty() && key.contains('/') => {
                Err(missing_path())
            }
            ConfigProviderKind::File => Ok(Self::Property {
                file: path.into(),
                key: key.to_owned(),
            }),
            ConfigProviderKind::Directory => Ok(Self::File {
                dir: path.into(),
                name: key.to_owned(),
            }),
            ConfigProviderKind::Mounted(mount) => {
                MountedKey::parse(*mount, (path, key), providers.environment).map(Self::Mounted)
            }
            ConfigProviderKind::Env => {
                let value = providers.environment.get(key);
                let missing_variable = || ProviderError::MissingVariable {
                    name: key.to_owned(),
                };
                let value = value.ok_or_else(missing_variable)?;
                providers.expansions.count(value.len())?;
                Ok(Self::Text(value.to_owned()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment() -> Environment {
        Environment::from([("USER", "u${env:PASSWORD}"), ("PASSWORD", "p")])
    }

    fn expand_text(text: &str) -> Result<Option<String>, String> {
        let environment = environment();
        let mut providers = Providers::new(&environment);
        providers.register(
            "config.providers.variables.class",
            "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        );
        Template::parse(text, &providers)
            .and_then(|parsed| {
                parsed
                    .map(|template| template.expand(&providers.expansions))
                    .transpose()
            })
            .map_err(|error| error.to_string())
    }

    #[test]
    fn expands_provider_references_but_not_router_variables() {
        assert_eq!(expand_text("${env:PASSWORD}"), Ok(Some("p".to_owned())));
        assert_eq!(
            expand_text("${variables:PASSWORD}"),
            Ok(Some("p".to_owned()))
        );
        assert_eq!(
            expand_text("a${env:PASSWORD}b${env:PASSWORD}}"),
            Ok(Some("apbp}".to_owned()))
        );
        assert_eq!(
            expand_text("${env:USER}"),
            Ok(Some("u${env:PASSWORD}".to_owned())),
            "expansion is not recursive"
        );
        assert_eq!(
            expand_text("${x}-${env:PASSWORD}"),
            Ok(Some("${x}-p".to_owned()))
        );
        for text in [
            "claims.${routedByValue}.events",
            "${",
            "$env:x",
            "${}",
            "a:b",
            "${env:x",
        ] {
            assert_eq!(expand_text(text), Ok(None), "{text}");
        }
    }

    #[test]
    fn reads_properties_files_and_directories_like_kafka() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db.properties");
        std::fs::write(&path, "# secrets\npassword : a b\nother=\\u00e4\nother=ö\n").unwrap();
        std::fs::write(dir.path().join("token"), "line 1\nline 2\r\n").unwrap();
        let read_key = |key: &str| expand_text(&format!("${{file:{}:{key}}}", path.display()));
        let read_dir_entry =
            |name: &str| expand_text(&format!("${{dir:{}:{name}}}", dir.path().display()));
        assert_eq!(read_key("password"), Ok(Some("a b".to_owned())));
        assert_eq!(read_key("other"), Ok(Some("ö".to_owned())));
        assert_eq!(
            read_dir_entry("token"),
            Ok(Some("line 1\nline 2".to_owned()))
        );
        assert!(
            read_key("nothing")
                .unwrap_err()
                .starts_with("key \"nothing\" does not exist in")
        );
        assert!(
            read_dir_entry("nothing")
                .unwrap_err()
                .contains("could not read file")
        );
        assert!(
            read_dir_entry("../token")
                .unwrap_err()
                .contains("is not a valid file name")
        );
    }

    #[test]
    fn accepts_utf8_and_utf16_with_byte_order_mark() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db.properties");
        let password = || expand_text(&format!("${{file:{}:password}}", path.display()));
        std::fs::write(&path, "\u{feff}password=ä\r\n").unwrap();
        assert_eq!(password(), Ok(Some("ä".to_owned())));
        let units = "\u{feff}password=ä\r\n".encode_utf16();
        std::fs::write(&path, units.flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
        assert_eq!(password(), Ok(Some("ä".to_owned())));
        std::fs::write(&path, b"# \xe4\npassword=a\n").unwrap();
        assert_eq!(password(), Ok(Some("a".to_owned())));
        std::fs::write(&path, b"# \npassword=\xe4\n").unwrap();
        assert!(
            password()
                .unwrap_err()
                .starts_with("invalid UTF-8 on line 2 of")
        );
    }

    #[test]
    fn changed_file_is_reread() {
        let dir = tempfile::tempdir().unwrap();
        let password = dir.path().join("password");
        let text = format!(
            "${{dir:{}:password}}-${{env:PASSWORD}}",
            dir.path().display()
        );
        let environment = environment();
        let providers = Providers::new(&environment);
        let template = Template::parse(&text, &providers).unwrap().unwrap();
        for secret in ["first", "second"] {
            std::fs::write(&password, secret).unwrap();
            assert_eq!(template.read(), Ok(format!("{secret}-p")));
        }
        std::fs::remove_file(&password).unwrap();
        let message = template.read().unwrap_err();
        assert!(message.contains(password.to_str().unwrap()), "{message}");
        assert!(!format!("{template:?}").contains("-p"));
    }

    #[test]
    fn errors_name_the_missing_provider_or_value() {
        for (text, expected) in [
            (
                "${vault:secret/db:password}",
                "config provider \"vault\" (HashiCorp Vault) is not supported",
            ),
            (
                "${secrets:ns/db:password}",
                "could not read directory /run/outboxd/secrets/db: entity not found",
            ),
            ("${env:NOTHING}", "environment variable NOTHING is not set"),
            (
                "${file:/nowhere/db.properties:password}",
                "could not read file /nowhere/db.properties: entity not found",
            ),
            ("${file:/nowhere:}", "missing key in ${file:…} reference"),
            ("${env:}", "missing key in ${env:…} reference"),
        ] {
            assert_eq!(expand_text(text).unwrap_err(), expected);
        }
    }
}
