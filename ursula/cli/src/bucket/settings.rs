//! The flags with the settings of a bucket that can change. Each is a header of the request.

use clap::Args;

use crate::limit_flag::Limit;

#[derive(Debug, Args)]
pub(super) struct Settings {
    /// Let everybody read the streams, also without an access token. --public=false ends that.
    #[arg(long, value_name = "BOOLEAN", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    public: Option<bool>,
    /// For how long deleted streams can be undeleted: seconds, a time such as 7d, or none.
    #[arg(long, value_name = "DURATION", value_parser = Limit::seconds)]
    keep_deleted: Option<Limit>,
    /// Delete new streams that name no lifetime when they were not used for this time: seconds, a time such as 30d, or none.
    #[arg(long, value_name = "DURATION", value_parser = Limit::seconds)]
    default_ttl: Option<Limit>,
    /// How many streams the bucket can have, or none.
    #[arg(long, value_name = "NUMBER", value_parser = Limit::number)]
    max_streams: Option<Limit>,
    /// How many stored bytes the bucket can have, or none.
    #[arg(long, value_name = "BYTES", value_parser = Limit::bytes)]
    max_bytes: Option<Limit>,
    /// How many requests each gateway accepts in a second, or none.
    #[arg(long, value_name = "NUMBER", value_parser = Limit::number)]
    max_requests_per_second: Option<Limit>,
    /// How many bytes in requests each gateway accepts in a second, or none.
    #[arg(long, value_name = "BYTES", value_parser = Limit::bytes)]
    max_bytes_per_second: Option<Limit>,
    /// How many live reads each gateway serves at the same time, or none.
    #[arg(long, value_name = "NUMBER", value_parser = Limit::number)]
    max_readers: Option<Limit>,
}

impl Settings {
    /// The headers of the flags that are given.
    pub(super) fn headers(&self) -> Vec<(&'static str, String)> {
        let public = self.public.map(|public| ("bucket-public", public.to_string()));
        let limits = [
            ("bucket-keep-deleted", self.keep_deleted),
            ("bucket-default-ttl", self.default_ttl),
            ("bucket-max-streams", self.max_streams),
            ("bucket-max-bytes", self.max_bytes),
            ("bucket-max-requests-per-second", self.max_requests_per_second),
            ("bucket-max-bytes-per-second", self.max_bytes_per_second),
            ("bucket-max-readers", self.max_readers),
        ];
        let limits = limits.into_iter().filter_map(|(header, limit)| Some((header, limit?.to_string())));

        public.into_iter().chain(limits).collect()
    }
}
