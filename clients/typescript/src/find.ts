// What programs import from `ursula-client/find`.

export type { Conditions, Filter } from "./read/filter.js"
export { follow, read } from "./read/filtered.js"
export type { AttributesChange, FindFollowManyOptions, FindFollowOptions, FindReadOptions } from "./read/filtered.js"
export { last } from "./read/last.js"
export type { LastOptions } from "./read/last.js"
export { folders, streams } from "./read/lists.js"
export type { Folder, StreamDetails, StreamsOptions } from "./read/lists.js"
export { search } from "./read/search.js"
export type { Match, SearchOptions } from "./read/search.js"
export { attributes, updateAttributes } from "./write/attributes.js"
export type { StoredAttributes, UpdateAttributesOptions } from "./write/attributes.js"
