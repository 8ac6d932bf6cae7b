// What programs import from `ursula-client/find`.

export { attributes, updateAttributes } from "./find/attributes.js"
export type { StoredAttributes, UpdateAttributesOptions } from "./find/attributes.js"
export type { Conditions, Filter } from "./find/filter.js"
export { last } from "./find/last.js"
export type { LastOptions } from "./find/last.js"
export { folders, streams } from "./find/lists.js"
export type { Folder, StreamDetails, StreamsOptions } from "./find/lists.js"
export { follow, read } from "./find/readers.js"
export type { AttributesChange, FindFollowManyOptions, FindFollowOptions, FindReadOptions } from "./find/readers.js"
export { search } from "./find/search.js"
export type { Match, SearchOptions } from "./find/search.js"
