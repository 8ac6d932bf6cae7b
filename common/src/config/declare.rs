//! The macro that declares the settings of a tier, and what it records about each setting.

/// What is known about a setting beside its type and value.
#[derive(Debug)]
pub struct Setting {
    /// The heading in `docs/reference/configuration.md`.
    pub group: &'static str,
    /// The name in files; in upper case and after a prefix, also the name of the environment variable.
    pub key: &'static str,
    /// An older name, which is refused with the current one.
    pub old_key: Option<&'static str>,
    /// The default in words, where it depends on the machine or on other settings.
    pub default: Option<&'static str>,
    /// The comment: its first paragraph is also the text of `--help`, the rest is for `docs/reference/configuration.md` only.
    pub comment: &'static str,
}

impl Setting {
    /// The paragraphs of the comment, each on one line.
    pub fn paragraphs(&self) -> Vec<String> {
        let lines = |paragraph: &str| paragraph.lines().map(str::trim).collect::<Vec<_>>().join(" ");
        self.comment.trim().split("\n\n").map(lines).collect()
    }
}

/// The text of `--help` for a setting.
pub fn help(settings: &[Setting], key: &str) -> String {
    let setting = settings.iter().find(|setting| setting.key == key);
    let text = setting.and_then(|setting| setting.paragraphs().into_iter().next()).unwrap_or_default();
    text.replace('`', "").trim_end_matches('.').to_owned()
}

/// Declares the settings of a tier: a struct with their values and defaults, a struct with their flags, and a list of
/// [`Setting`](crate::config::Setting)s.
///
/// ```text
/// settings! {
///     /// Settings of a server.
///     pub struct ServerConfig, ServerFlags;
///     "Network" {
///         /// Address for clients.
///         listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 80)), flag "ADDRESS";
///         /// Memory for pages. `ring_bytes` is an older name. Without a default a setting is optional.
///         hot_bytes | ring_bytes: usize, default "as much as there is", flag "BYTES";
///     }
/// }
/// ```
///
/// The crate that uses it needs `clap` and `serde`.
#[macro_export]
macro_rules! settings {
    (@type $type:ty) => { Option<$type> };
    (@type $type:ty, $default:expr) => { $type };
    (@option) => { None };
    (@option $value:expr) => { Some($value) };
    (@default) => { None };
    (@default $default:expr) => { $default };
    (
        $(#[$about:meta])+
        pub struct $config:ident, $flags:ident;
        $($group:literal {
            $(
                $(#[doc = $comment:literal])+
                $key:ident $(| $old:ident)?: $type:ty $(= $default:expr)?
                $(, default $words:literal)? $(, flag $value:literal $(as $long:literal)?)?;
            )+
        })+
    ) => {
        $(#[$about])+
        #[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(deny_unknown_fields, default)]
        pub struct $config {
            $($(
                $(#[doc = $comment])+
                pub $key: $crate::settings!(@type $type $(, $default)?),
            )+)+
        }

        impl Default for $config {
            fn default() -> Self {
                $config { $($($key: $crate::settings!(@default $($default)?),)+)+ }
            }
        }

        impl $config {
            /// Every setting, as declared.
            pub const SETTINGS: &'static [$crate::config::Setting] = &[$($($crate::config::Setting {
                group: $group,
                key: stringify!($key),
                old_key: $crate::settings!(@option $(stringify!($old))?),
                default: $crate::settings!(@option $($words)?),
                comment: concat!($($comment, "\n"),+),
            },)+)+];
        }

        /// Settings that were given on the command line.
        #[derive(Debug, Default, Clone, clap::Args, serde::Serialize)]
        #[command(mut_args = $crate::config::flag_with_notations)]
        pub struct $flags {
            $($($(
                #[arg(
                    long $(= $long)?,
                    value_name = $value,
                    help = $crate::config::help($config::SETTINGS, stringify!($key))
                )]
                $key: Option<$type>,
            )?)+)+
            $($($(
                // So that the refusal can name the current key.
                #[arg(long, hide = true)]
                $old: Option<$type>,
            )?)+)+
        }
    };
}

/// Declares the settings of a tier like [`settings!`](crate::settings), with those that all processes of a cluster have.
#[cfg(feature = "cli")]
#[macro_export]
macro_rules! cluster_settings {
    (
        $(#[$about:meta])+
        pub struct $config:ident, $flags:ident;
        $($groups:tt)+
    ) => {
        $crate::settings! {
            $(#[$about])+
            pub struct $config, $flags;
            $($groups)+

            "TLS between processes" {
                /// Whether gateways and storage nodes use TLS with each other: `off`, `optional` or `required`.
                ///
                /// `optional` is for the time in which a running cluster is switched: TLS with processes that use it, plain
                /// connections with others. With `required`, a process without a certificate of the cluster is refused.
                cluster_tls: $crate::config::TlsMode = $crate::config::TlsMode::Off, flag "MODE";
                /// Certificate of this process for the others, with the DNS name `ursula-cluster`. PEM.
                ///
                /// It may be replaced at any time, with its key: new connections use it within 10 s.
                cluster_certificate: std::path::PathBuf, flag "FILE";
                /// Private key of `cluster_certificate`. PEM.
                cluster_key: std::path::PathBuf, flag "FILE";
                /// Certificates of the authorities that sign the certificates of all processes of the cluster. PEM.
                cluster_ca: std::path::PathBuf, flag "FILE";
            }
        }

        impl $config {
            /// The settings of TLS between processes.
            pub fn cluster_tls(&self) -> $crate::config::ClusterTlsSettings {
                $crate::config::ClusterTlsSettings {
                    mode: self.cluster_tls,
                    certificate: self.cluster_certificate.clone(),
                    key: self.cluster_key.clone(),
                    ca: self.cluster_ca.clone(),
                }
            }
        }
    };
}
