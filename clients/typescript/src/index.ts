// What programs import from `ursula-client`.

export type { BucketOptions, BucketSettings, BucketUsage } from "./admin/buckets.js"
export type { Claims, Grant, Permission } from "./admin/claims.js"
export type { DeletedStream, EraseOptions, Erasure, SelectedStream, UndeleteOptions } from "./admin/deletion.js"
export type { ChangedStream, RetentionChange } from "./admin/retention.js"
export type {
  Backlog,
  DeadLetters,
  PendingStream,
  SubscriptionChanges,
  SubscriptionInfo,
  SubscriptionOptions,
  SubscriptionUpdate,
} from "./admin/subscriptions.js"
export { ursula } from "./client.js"
export type { Ursula } from "./client.js"
export type { Event, Message, Snapshot } from "./read/events.js"
export type { Content, Events } from "./read/iterable.js"
export type { FollowManyOptions, StreamChange, StreamEvent, StreamMessage } from "./read/many.js"
export type { FollowOptions, ReadOptions } from "./read/reader.js"
export type { FoldedOptions, FoldedState, SnapshotInfo, StoredSnapshot } from "./read/snapshots.js"
export type { Change, Fold, State, StateOptions } from "./read/state.js"
export type { PublishOptions, RequestOptions, SnapshotOptions, Stream, TrimOptions } from "./stream.js"
export type { Subscription } from "./subscription.js"
export { ConflictError, Retry, UrsulaError } from "./transport/errors.js"
export type { Reported } from "./transport/errors.js"
export type { ClientOptions } from "./transport/http.js"
export type { Position } from "./transport/position.js"
export type { Handler, LeasedHandler, LeasedTask, Task, Where } from "./work/task.js"
export type { WorkOptions } from "./work/worker.js"
export type { AppendOptions } from "./write/appender.js"
export type { StreamInfo, StreamOptions } from "./write/settings.js"
export type { CreateOptions } from "./write/target.js"
export type { PendingTimer, Timer, TimerEffects, TimerList, TimerOptions } from "./write/timers.js"
export type { Writer, WriterOptions } from "./write/writer.js"
