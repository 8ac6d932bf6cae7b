// What programs import from `ursula-client`.

export type { AppendOptions } from "./appender.js"
export { ursula } from "./client.js"
export type { Ursula } from "./client.js"
export type { DeletedStream, EraseOptions, Erasure, SelectedStream, UndeleteOptions } from "./deletion.js"
export { ConflictError, Retry, UrsulaError } from "./errors.js"
export type { Reported } from "./errors.js"
export type { Event, Message, Snapshot } from "./events.js"
export type { ClientOptions } from "./http.js"
export type { Content, Events } from "./iterable.js"
export type { FollowManyOptions, StreamChange, StreamEvent, StreamMessage } from "./many.js"
export type { Position } from "./position.js"
export type { FollowOptions, ReadOptions } from "./reader.js"
export type { BucketOptions, BucketSettings, StreamInfo, StreamOptions } from "./settings.js"
export type { FoldedOptions, FoldedState, SnapshotInfo, StoredSnapshot } from "./snapshots.js"
export type { Change, Fold, State, StateOptions } from "./state.js"
export type { CreateOptions, PublishOptions, RequestOptions, SnapshotOptions, Stream, TrimOptions } from "./stream.js"
export type { Subscription } from "./subscription.js"
export type { PendingTimer, Timer, TimerEffects, TimerList, TimerOptions } from "./timers.js"
export type {
  DeadLetters,
  PendingStream,
  SubscriptionChanges,
  SubscriptionInfo,
  SubscriptionOptions,
  SubscriptionUpdate,
} from "./workers/settings.js"
export type { Handler, LeasedHandler, LeasedTask, Task, Where } from "./workers/task.js"
export type { WorkOptions } from "./workers/worker.js"
export type { Writer, WriterOptions } from "./writer.js"
