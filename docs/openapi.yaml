openapi: 3.1.0
info:
  title: Ursula
  version: "1.0"
  summary: Append-only event streams over HTTP.
  description: |
    Ursula speaks the Durable Streams Protocol and adds buckets, conditions, retention and snapshots. `docs/reference/api.md` explains every request with examples,
    `docs/reference/errors.md` every error code.

    - `/v1/stream/{stream}`, the address of the protocol, is the same as `/default/{stream}`. So is `/v1/streams/{stream}`.
    - The name of a stream may contain `/`, which clients can also send as `%2F`.
    - Every request can have `X-Request-Id`, which the response returns, and `traceparent` of W3C Trace Context.
      With `Want-Server-Timing`, the response has `Server-Timing`.
    - These headers work as in any server and are not listed: `Host`, `Accept`, `Content-Type`, `Content-Length`, `Transfer-Encoding`, `Connection`;
      of proxies `X-Forwarded-For` and `X-Forwarded-Proto`; `X-Content-Type-Options`, `Content-Security-Policy` and `Cross-Origin-Resource-Policy`.
    - Every path answers the `OPTIONS` requests of browsers: `Origin`, `Referer`, `Sec-Fetch-Site`, `Access-Control-Request-Headers`, `Access-Control-Request-Private-Network`,
      `Access-Control-Allow-Origin`, `Access-Control-Allow-Methods`, `Access-Control-Allow-Headers`, `Access-Control-Allow-Credentials`,
      `Access-Control-Allow-Private-Network`, `Access-Control-Expose-Headers`, `Access-Control-Max-Age`, `Vary: origin`.
    - A request refuses a parameter of another request with 400 `invalid_query`. Only those for a stream itself, probes and the console ignore it.
      Only timers read `key`.
    - `Content-Range` is refused: a body is always whole.
    - Every response in a bucket with quotas, or to an access token with quotas, has `RateLimit-Policy` and `RateLimit`.
  license:
    name: Apache-2.0
    identifier: Apache-2.0
servers:
  - url: http://127.0.0.1:4437
# A server without keys needs no access token.
security:
  - {}
  - Token: []
  - TokenInQuery: []
tags:
  - name: Streams
    description: Sequences of records that only grow.
  - name: Timers
    description: Changes that the server makes to a stream later.
  - name: Snapshots
    description: States that clients computed from a stream, up to an offset.
  - name: Subscriptions
    description: Workers that are woken when streams receive data.
  - name: Folds
    description: Programs that compute the states of streams.
  - name: Deletions
    description: Soft-deleted streams and erasures.
  - name: Buckets
    description: Sets of streams. The bucket `default` always exists.
  - name: Health
    description: For load balancers and operators.
  - name: Console
    description: The web console.

paths:
  /{bucket}/{stream}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/stream"
    put:
      operationId: createStream
      tags: [Streams]
      summary: Create a stream, or a fork of one
      description: The body is optional, and becomes the first content. Its type is the type of the stream.
      parameters:
        - $ref: "#/components/parameters/Stream-Closed"
        - $ref: "#/components/parameters/Stream-TTL"
        - $ref: "#/components/parameters/Stream-Expires-At"
        - $ref: "#/components/parameters/Stream-Retention-Max-Age"
        - $ref: "#/components/parameters/Stream-Retention-Max-Bytes"
        - $ref: "#/components/parameters/Stream-Retention-Snapshot"
        - $ref: "#/components/parameters/Stream-Retention-Max-Snapshots"
        - $ref: "#/components/parameters/Stream-Fold"
        - $ref: "#/components/parameters/Stream-Attributes"
        - name: Stream-Forked-From
          in: header
          description: Path or URL of the stream that this one is a fork of.
          schema: { type: string, examples: [/v1/stream/orders] }
        - name: Stream-Fork-Offset
          in: header
          description: Where the fork leaves its source; by default at the tail.
          schema: { $ref: "#/components/schemas/Offset" }
        - name: Stream-Trimmed-Bytes
          in: header
          description: The stream begins as if this many bytes had been trimmed. Excludes a body and a fork.
          schema: { type: integer, minimum: 0, maximum: 4294967295 }
        - name: Stream-Fork-Sub-Offset
          in: header
          description: How much further, in bytes, or in messages of a JSON stream.
          schema: { type: integer, minimum: 0 }
        - $ref: "#/components/parameters/Content-Encoding"
      requestBody: { $ref: "#/components/requestBodies/Records" }
      responses:
        "201":
          description: The stream was created.
          headers:
            Stream-Attributes: { $ref: "#/components/headers/Stream-Attributes" }
            Location: { $ref: "#/components/headers/Location" }
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
        "200":
          description: A stream with the same configuration exists. It did not change.
          headers:
            Stream-Attributes: { $ref: "#/components/headers/Stream-Attributes" }
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
        "410": { $ref: "#/components/responses/Gone" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    post:
      operationId: append
      tags: [Streams]
      summary: Append to a stream, close it, or both
      parameters:
        - $ref: "#/components/parameters/Stream-Closed"
        - name: Producer-Id
          in: header
          description: Makes the append idempotent, together with `Producer-Epoch` and `Producer-Seq`.
          schema: { type: string, minLength: 1, maxLength: 256 }
        - name: Producer-Epoch
          in: header
          description: The instance of the producer. A greater epoch fences all smaller ones.
          schema: { $ref: "#/components/schemas/Number" }
        - name: Producer-Seq
          in: header
          description: The number of this append, from 0 in each epoch.
          schema: { $ref: "#/components/schemas/Number" }
        - name: If-Match
          in: header
          description: Appends only if the tail is at this offset, in double quotes.
          schema: { type: string, examples: ['"0000000000000000_0000000000000018"'] }
        - name: Stream-Expected-Offset
          in: header
          description: The same with status 409 instead of 412. Excludes `If-Match`.
          schema: { $ref: "#/components/schemas/Offset" }
        - name: Stream-Seq
          in: header
          description: Appends only if this text is greater, byte by byte, than that of the last append that had one.
          schema: { type: string, minLength: 1, maxLength: 256 }
        - $ref: "#/components/parameters/Content-Encoding"
      requestBody: { $ref: "#/components/requestBodies/Records" }
      responses:
        "204":
          description: Stored or closed; with producer headers, an earlier copy was stored.
          headers:
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
            Producer-Epoch: { $ref: "#/components/headers/Producer-Epoch" }
            Producer-Seq: { $ref: "#/components/headers/Producer-Seq" }
        "200":
          description: Stored, with producer headers.
          headers:
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
            Producer-Epoch: { $ref: "#/components/headers/Producer-Epoch" }
            Producer-Seq: { $ref: "#/components/headers/Producer-Seq" }
        "403": &fenced
          description: A newer instance of the producer has appended.
          headers:
            Producer-Epoch: { $ref: "#/components/headers/Producer-Epoch" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
        "410": { $ref: "#/components/responses/Gone" }
        "412": { $ref: "#/components/responses/PreconditionFailed" }
        "424":
          description: The append may have been stored, and a second copy would be stored again.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    get:
      operationId: readStream
      tags: [Streams]
      summary: Read a stream, once or live
      parameters:
        - name: Stream-Renew
          in: header
          description: The read does not renew `Stream-TTL`. Reads of snapshots and states take this header, too.
          schema: { type: string, enum: ["false"] }
        - name: offset
          in: query
          description: Where to begin. `-1` is the start, which is the default, and `now` the tail.
          schema: { $ref: "#/components/schemas/Offset" }
        - name: at
          in: query
          description: >-
            Begins with the first record that was committed at this time or later, instead of `offset`. RFC 3339 with a zone, or
            milliseconds since 1970. A time after the last record means the tail.
          schema: { type: string }
          examples:
            date: { value: "2030-01-31T12:00:00Z" }
            milliseconds: { value: "1896091200000" }
        - name: limit
          in: query
          description: Ends the response after this many messages of a JSON stream, objects of `format=records`, or bytes of any other stream.
          schema: { type: integer, minimum: 1 }
        - name: until
          in: query
          description: Ends the read at this offset, or before the first record of this time or later.
          schema: { type: string }
        - name: last
          in: query
          description: Returns so many of the newest messages or records, oldest first. Excludes `offset`, `at` and `limit`.
          schema: { type: integer, minimum: 1, maximum: 100000 }
        - name: before
          in: query
          description: With `last`, the messages or records that end at or before this offset.
          schema: { $ref: "#/components/schemas/Offset" }
        - $ref: "#/components/parameters/where"
        - $ref: "#/components/parameters/contains"
        - $ref: "#/components/parameters/ignore-case"
        - $ref: "#/components/parameters/join"
        - name: format
          in: query
          description: Returns each message or record as a JSON object with its positions and its time.
          schema: { type: string, enum: [records] }
        - name: bytes
          in: query
          description: With `format=records`, lets the bytes of each binary record follow its line.
          schema: { type: string, enum: [raw] }
        - $ref: "#/components/parameters/heartbeat"
        - name: live
          in: query
          description: Waits for new records at the tail, for one response or as server-sent events. Needs `offset`, `at` or `last`.
          schema: { type: string, enum: [long-poll, sse] }
        - name: cursor
          in: query
          description: The last `Stream-Cursor`. Lets caches tell live requests apart.
          schema: { type: string }
        - name: missing
          in: query
          description: With `live=sse`, waits for a stream that does not exist yet.
          schema: { type: string, enum: [wait] }
        - name: lastEventId
          in: query
          description: The same as `Last-Event-ID`, for clients that cannot send headers.
          schema: { type: string }
        - name: Last-Event-ID
          in: header
          description: With `live=sse`, continues after the event with this id.
          schema: { type: string }
        - $ref: "#/components/parameters/If-None-Match"
        - $ref: "#/components/parameters/Accept-Encoding"
        - name: Range
          in: header
          description: One range of bytes of a closed stream that is not JSON.
          schema: { type: string }
        - name: If-Range
          in: header
          description: Ignores `Range` unless the stream has this `ETag`.
          schema: { type: string }
      responses:
        "206":
          description: The bytes of a `Range`.
          headers:
            Accept-Ranges: { schema: { type: string, enum: [bytes] } }
            Content-Range: { schema: { type: string } }
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Up-To-Date: { $ref: "#/components/headers/Stream-Up-To-Date" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
            Stream-Earliest-Offset: { $ref: "#/components/headers/Stream-Earliest-Offset" }
            ETag: { $ref: "#/components/headers/ETag" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
            Vary: { $ref: "#/components/headers/Vary" }
          content:
            "*/*": { schema: { type: string, format: binary } }
        "416":
          description: The `Range` lies beyond the end.
          headers:
            Content-Range: { schema: { type: string } }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
        "200":
          description: The content. `Stream-Next-Offset` is where to continue.
          headers:
            Accept-Ranges: { schema: { type: string, enum: [bytes] } }
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Up-To-Date: { $ref: "#/components/headers/Stream-Up-To-Date" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
            Stream-Earliest-Offset: { $ref: "#/components/headers/Stream-Earliest-Offset" }
            Stream-Cursor: { $ref: "#/components/headers/Stream-Cursor" }
            Stream-Start-Offset: { $ref: "#/components/headers/Stream-Start-Offset" }
            Stream-Has-More: { $ref: "#/components/headers/Stream-Has-More" }
            Stream-SSE-Data-Encoding:
              description: The data of events is encoded in base64.
              schema: { type: string, enum: [base64] }
            ETag: { $ref: "#/components/headers/ETag" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
            Content-Encoding: { $ref: "#/components/headers/Content-Encoding" }
            Vary: { $ref: "#/components/headers/Vary" }
            X-Accel-Buffering:
              description: Tells proxies to pass events on at once.
              schema: { type: string, enum: ["no"] }
          content:
            application/json:
              schema: { type: array, items: {}, description: The messages of a JSON stream. }
            application/x-ndjson:
              schema: { type: string, description: "With `format=records`: on each line an object with `offset`, `next`, `time`, and `data` or `base64`." }
            application/vnd.ursula.records:
              schema: { type: string, format: binary, description: "With `bytes=raw`: each line has `bytes`, and that many bytes follow it." }
            text/event-stream:
              schema: { type: string, description: "Events `data`, `control` and `error`." }
            "*/*": { schema: { type: string, format: binary } }
        "204":
          description: Nothing was appended while a long poll waited, or the stream is closed.
          headers:
            Stream-Has-More: { $ref: "#/components/headers/Stream-Has-More" }
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Up-To-Date: { $ref: "#/components/headers/Stream-Up-To-Date" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
            Stream-Cursor: { $ref: "#/components/headers/Stream-Cursor" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
        "304":
          description: The client has this response already.
          headers:
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Up-To-Date: { $ref: "#/components/headers/Stream-Up-To-Date" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
            Stream-Earliest-Offset: { $ref: "#/components/headers/Stream-Earliest-Offset" }
            Stream-Cursor: { $ref: "#/components/headers/Stream-Cursor" }
            ETag: { $ref: "#/components/headers/ETag" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
            Vary: { $ref: "#/components/headers/Vary" }
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: describeStream
      tags: [Streams]
      summary: Describe a stream
      parameters:
        - $ref: "#/components/parameters/If-None-Match"
      responses:
        "200":
          description: The tail and the configuration of the stream.
          headers: &stream-headers
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
            Stream-Earliest-Offset: { $ref: "#/components/headers/Stream-Earliest-Offset" }
            Stream-Snapshot-Offset: { $ref: "#/components/headers/Stream-Snapshot-Offset" }
            Stream-Created-At: { description: Can be absent if 0.1.0 stored the stream, schema: { type: string, format: date-time } }
            Stream-Appended-At: { description: "The last append with content, or else the creation", schema: { type: string, format: date-time } }
            Stream-Source: { description: "The path of the source, if the client may read it", schema: { type: string } }
            Stream-Source-Offset: { description: Where the own records of a fork begin, schema: { $ref: "#/components/schemas/Offset" } }
            Stream-TTL: { schema: { type: integer } }
            Stream-Expires-At: { schema: { type: string, format: date-time } }
            Stream-Retention-Max-Age: { schema: { type: integer } }
            Stream-Retention-Max-Bytes: { schema: { type: integer } }
            Stream-Retention-Snapshot: { schema: { type: string, enum: ["true"] } }
            Stream-Retention-Max-Snapshots: { schema: { type: integer } }
            Stream-Fold: { description: The fold that the stream chose, schema: { type: string } }
            ETag: { $ref: "#/components/headers/ETag" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
        "304":
          description: The client has the content of the stream already.
          headers: *stream-headers
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    delete:
      operationId: deleteStream
      tags: [Streams]
      summary: Delete a stream, or trim its beginning
      parameters:
        - name: before
          in: query
          description: Trims the stream up to the record that contains this offset, instead of deleting it.
          schema: { $ref: "#/components/schemas/Offset" }
        - name: lose-state
          in: query
          description: With `before`, trims even if the state of the stream's fold cannot be saved first.
          schema: { type: boolean, default: false }
      responses:
        "204":
          description: The stream was deleted or trimmed.
          headers:
            Stream-Earliest-Offset: { $ref: "#/components/headers/Stream-Earliest-Offset" }
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }

  /{bucket}/{stream}/snapshot:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/stream"
    get:
      operationId: readNewestSnapshot
      tags: [Snapshots]
      summary: Read the newest snapshot, an earlier one, or a list
      parameters: &newest-snapshot
        - $ref: "#/components/parameters/If-None-Match"
        - name: before
          in: query
          description: Reads the newest snapshot at or before this offset.
          schema: { $ref: "#/components/schemas/Offset" }
        - name: at
          in: query
          description: Reads the newest snapshot that was uploaded at or before this time, as a date or in milliseconds since 1970.
          schema: { type: string, examples: ["2030-01-31T12:00:00Z", "1896091200000"] }
        - name: list
          in: query
          description: Lists all snapshots.
          allowEmptyValue: true
          schema: { type: string }
      responses: &snapshot
        "200": { $ref: "#/components/responses/Snapshot" }
        "304": { $ref: "#/components/responses/SnapshotNotModified" }
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: describeNewestSnapshot
      tags: [Snapshots]
      summary: Describe the newest snapshot, or an earlier one
      parameters: *newest-snapshot
      responses: *snapshot

  /{bucket}/{stream}/snapshot/{offset}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/stream"
      - name: offset
        in: path
        required: true
        description: An offset that the stream returned.
        schema: { $ref: "#/components/schemas/Offset" }
    put:
      operationId: publishSnapshot
      tags: [Snapshots]
      summary: Publish the body as the newest snapshot
      parameters:
        - name: If-Match
          in: header
          description: Replaces the snapshot with this `ETag`, and no other.
          schema: { type: string }
        - name: If-None-Match
          in: header
          description: Publishes only if there is no snapshot at this offset.
          schema: { type: string, enum: ["*"] }
        - name: Content-Digest
          in: header
          description: Publishes only if the body has this SHA-256.
          schema: { type: string, examples: ["sha-256=:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=:"] }
        - name: Repr-Digest
          in: header
          description: The same as `Content-Digest`.
          schema: { type: string }
        - $ref: "#/components/parameters/Content-Encoding"
      requestBody:
        description: The snapshot, in any form.
        content: { "*/*": { schema: { type: string, format: binary } } }
      responses:
        "201":
          description: This is the newest snapshot now.
          headers:
            Location: { $ref: "#/components/headers/Location" }
            ETag: { $ref: "#/components/headers/ETag" }
            Stream-Snapshot-Offset: { $ref: "#/components/headers/Stream-Snapshot-Offset" }
        "200":
          description: The same bytes were there.
          headers:
            ETag: { $ref: "#/components/headers/ETag" }
            Stream-Snapshot-Offset: { $ref: "#/components/headers/Stream-Snapshot-Offset" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
        "410": { $ref: "#/components/responses/Gone" }
        "412": { $ref: "#/components/responses/PreconditionFailed" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    get:
      operationId: readSnapshot
      tags: [Snapshots]
      summary: Read the snapshot at this offset
      parameters:
        - $ref: "#/components/parameters/If-None-Match"
      responses: *snapshot
    head:
      operationId: describeSnapshot
      tags: [Snapshots]
      summary: Describe the snapshot at this offset
      parameters:
        - $ref: "#/components/parameters/If-None-Match"
      responses: *snapshot
    delete:
      operationId: deleteSnapshot
      tags: [Snapshots]
      summary: Delete the snapshot at this offset
      parameters:
        - name: If-Match
          in: header
          description: Deletes the snapshot with this `ETag`, and no other.
          schema: { type: string }
      responses:
        "204":
          description: The stream does not have this snapshot any more.
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        "412": { $ref: "#/components/responses/PreconditionFailed" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }

  /{bucket}/{stream}/bootstrap:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/stream"
    get:
      operationId: bootstrap
      tags: [Snapshots]
      summary: Read the newest snapshot and everything after it
      parameters: &bootstrap-parameters
        - name: format
          in: query
          description: Returns one JSON object. By default the response is multipart, and each part has its own headers.
          schema: { type: string, enum: [json] }
      responses: &bootstrap
        "200":
          description: The snapshot, if there is one, and the stream from there up to its tail.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content:
            multipart/mixed: { schema: { type: string, format: binary } }
            application/json: { schema: { $ref: "#/components/schemas/Bootstrap" } }
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkBootstrap
      tags: [Snapshots]
      summary: The same without a body
      parameters: *bootstrap-parameters
      responses: *bootstrap

  /{bucket}/__ds/folds:
    parameters:
      - $ref: "#/components/parameters/bucket"
    get:
      operationId: listFolds
      tags: [Folds]
      summary: List the folds of a bucket
      responses: &folds
        "200":
          description: All folds of the bucket.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/FoldList" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkFolds
      tags: [Folds]
      summary: The same without a body
      responses: *folds

  /{bucket}/__ds/folds/{fold}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - name: fold
        in: path
        required: true
        schema: { type: string, pattern: "^[A-Za-z0-9_.-]{1,64}$" }
    put:
      operationId: pushFold
      tags: [Folds]
      summary: Push a fold, or a new version of it
      parameters:
        - name: prefix
          in: query
          description: The names of the streams begin with this. Of several folds, the one with the longest prefix applies.
          allowEmptyValue: true
          schema: { type: string }
        - name: opt-in
          in: query
          description: The fold is for streams that choose it with `Stream-Fold`. A request has either this or `prefix`.
          schema: { type: string, enum: ["true"] }
        - name: skip-refused
          in: query
          description: The fold skips an event that it refuses, instead of stopping there.
          schema: { type: boolean, default: false }
        - $ref: "#/components/parameters/Content-Encoding"
      requestBody:
        description: The text of a built-in fold, such as `latest by /id`, or a WASM module.
        content:
          text/plain: { schema: { type: string } }
          application/wasm: { schema: { type: string, format: binary } }
      responses:
        "201":
          description: The fold was created.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Fold" } } }
        "200": &fold
          description: The fold.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Fold" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    get:
      operationId: describeFold
      tags: [Folds]
      summary: Describe a fold
      responses: &fold-responses
        "200": *fold
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkFold
      tags: [Folds]
      summary: The same without a body
      responses: *fold-responses
    delete:
      operationId: removeFold
      tags: [Folds]
      summary: Remove a fold
      responses:
        "204":
          description: The fold was removed. Snapshots that it published stay.
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }

  /{bucket}/__ds/state/{stream}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/stream"
    get:
      operationId: readState
      tags: [Folds]
      summary: Read the state that a fold computes from a stream
      description: "`/{bucket}/{stream}/state` is a short form, unless a stream has this name."
      parameters: &state-parameters
        - $ref: "#/components/parameters/If-None-Match"
        - name: offset
          in: query
          description: The state at this offset. `-1` is the beginning, `now` the tail.
          schema: { type: string, default: now }
        - name: at
          in: query
          description: The state at this time, as a date or in milliseconds since 1970.
          schema: { type: string, examples: ["2030-01-31T12:00:00Z", "1896091200000"] }
        - $ref: "#/components/parameters/heartbeat"
        - name: live
          in: query
          description: Sends the state, and again after each change, as events.
          schema: { type: string, enum: [sse] }
        - name: patch
          in: query
          description: With `live`, a change of a JSON state arrives as a JSON Patch whenever that is shorter.
          schema: { type: boolean, default: false }
        - name: partial
          in: query
          description: Accepts a state that lacks events, because the fold has stopped or they were trimmed.
          schema: { type: boolean, default: false }
      responses: &state
        "200":
          description: The state up to `Stream-Next-Offset`.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
            ETag: { $ref: "#/components/headers/ETag" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
            Stream-Earliest-Offset: { $ref: "#/components/headers/Stream-Earliest-Offset" }
            Stream-Fold: { $ref: "#/components/headers/Stream-Fold" }
            Stream-Fold-Error: { $ref: "#/components/headers/Stream-Fold-Error" }
            Stream-Fold-Skipped: { $ref: "#/components/headers/Stream-Fold-Skipped" }
            Stream-Fold-Start: { $ref: "#/components/headers/Stream-Fold-Start" }
            Stream-Fold-Version: { $ref: "#/components/headers/Stream-Fold-Version" }
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Up-To-Date: { $ref: "#/components/headers/Stream-Up-To-Date" }
            X-Accel-Buffering: { schema: { type: string, enum: ["no"] } }
          content:
            application/json: { schema: {} }
            text/event-stream: { schema: { type: string } }
            "*/*": { schema: { type: string, format: binary } }
        "304":
          description: The client has this state.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
            ETag: { $ref: "#/components/headers/ETag" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
            Stream-Earliest-Offset: { $ref: "#/components/headers/Stream-Earliest-Offset" }
            Stream-Fold: { $ref: "#/components/headers/Stream-Fold" }
            Stream-Fold-Error: { $ref: "#/components/headers/Stream-Fold-Error" }
            Stream-Fold-Skipped: { $ref: "#/components/headers/Stream-Fold-Skipped" }
            Stream-Fold-Start: { $ref: "#/components/headers/Stream-Fold-Start" }
            Stream-Fold-Version: { $ref: "#/components/headers/Stream-Fold-Version" }
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Up-To-Date: { $ref: "#/components/headers/Stream-Up-To-Date" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: describeState
      tags: [Folds]
      summary: The same without a body
      parameters: *state-parameters
      responses: *state

  /{bucket}/__ds/preview/{stream}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/stream"
    get:
      operationId: previewFold
      tags: [Folds]
      summary: Read the state that a built-in fold would compute from a stream
      description: Stores nothing. Needs an access token even in a public bucket.
      parameters: &preview-parameters
        - $ref: "#/components/parameters/If-None-Match"
        - name: fold
          in: query
          required: true
          description: The text of a built-in fold.
          schema: { type: string, examples: [sum /amount by /customer] }
        - name: partial
          in: query
          description: Accepts a state that lacks events, because the fold has stopped or they were trimmed.
          schema: { type: boolean, default: false }
        - name: offset
          in: query
          description: The state at this offset. `-1` is the beginning, `now` the tail.
          schema: { type: string, default: now }
        - name: at
          in: query
          description: The state at this time, as a date or in milliseconds since 1970.
          schema: { type: string }
        - name: skip-refused
          in: query
          description: The fold skips an event that it refuses, instead of stopping there.
          schema: { type: boolean, default: false }
      responses: *state
    head:
      operationId: describePreview
      tags: [Folds]
      summary: The same without a body
      parameters: *preview-parameters
      responses: *state

  /{bucket}/__ds/attributes/{stream}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/stream"
    get:
      operationId: readAttributes
      tags: [Streams]
      summary: Read the attributes of a stream
      responses: &attributes
        "200":
          description: The attributes; an empty object if there are none.
          headers:
            ETag: { $ref: "#/components/headers/ETag" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Attributes" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkAttributes
      tags: [Streams]
      summary: The same without a body
      responses: *attributes
    patch:
      operationId: patchAttributes
      tags: [Streams]
      summary: Change the attributes of a stream
      parameters:
        - name: If-Match
          in: header
          description: Changes them only if they still have this `ETag`.
          schema: { type: string }
      requestBody:
        description: A JSON merge patch (RFC 7396) of up to 16 KiB. `null` removes a field.
        required: true
        content: { application/merge-patch+json: { schema: { $ref: "#/components/schemas/Attributes" } } }
      responses:
        "204":
          description: The attributes are changed.
          headers:
            ETag: { $ref: "#/components/headers/ETag" }
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        "412": { $ref: "#/components/responses/PreconditionFailed" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }

  /{bucket}/__ds/timers/{stream}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/stream"
    put:
      operationId: setTimer
      tags: [Timers]
      summary: Set a timer, in place of a pending one with its id
      parameters: &timerChange
        - &timerId
          name: id
          in: query
          required: true
          description: The name of the timer within its stream.
          schema: { type: string, minLength: 1, maxLength: 128 }
        - name: key
          in: query
          description: A request with the method, id and key of an earlier one changes nothing.
          schema: { type: string, minLength: 1, maxLength: 2048 }
        - &timerProducer
          name: Producer-Id
          in: header
          description: The producer of `Producer-Epoch`.
          schema: { type: string, minLength: 1, maxLength: 256 }
        - &timerEpoch
          name: Producer-Epoch
          in: header
          description: The request is refused if the stream has an append of a greater epoch.
          schema: { $ref: "#/components/schemas/Number" }
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/NewTimer" } } }
      responses:
        "201": { description: The timer is set. }
        "200": { description: "The key is known, and nothing has changed." }
        "403": *fenced
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
        "410": { $ref: "#/components/responses/Gone" }
        "424":
          description: The timer may have been set, and without a key a second copy could fire again.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    get:
      operationId: listTimers
      tags: [Timers]
      summary: List the pending timers of a stream
      parameters: &timerChoice
        - name: id
          in: query
          description: Only the timer with this id.
          schema: { type: string, minLength: 1, maxLength: 128 }
      responses: &timers
        "200":
          description: The timers, in the order in which they are due.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/TimerList" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkTimers
      tags: [Timers]
      summary: The same without a body
      parameters: *timerChoice
      responses: *timers
    post:
      operationId: renewTimer
      tags: [Timers]
      summary: Restart the time of a pending idle timer
      parameters: [*timerId, *timerProducer, *timerEpoch]
      responses:
        "204": { description: The timer is renewed. }
        "403": *fenced
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    delete:
      operationId: cancelTimer
      tags: [Timers]
      summary: Cancel a timer
      parameters: *timerChange
      responses:
        "204": { description: "The timer is cancelled, or was not pending." }
        "403": *fenced
        "404": { $ref: "#/components/responses/NotFound" }
        "410": { $ref: "#/components/responses/Gone" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }

  /{bucket}/__ds/retention:
    parameters:
      - $ref: "#/components/parameters/bucket"
    post:
      operationId: changeRetention
      tags: [Streams]
      summary: Change the lifetime or the retention of existing streams
      description: A request has exactly one of `stream`, `prefix` and `all`, and handles one page of streams. It can be repeated safely.
      parameters: &retention-change
        - { name: stream, in: query, schema: { type: string } }
        - { name: prefix, in: query, schema: { type: string, minLength: 1 } }
        - { name: all, in: query, schema: { type: boolean } }
        - { name: open-ended, in: query, description: Accepts a `prefix` that does not end with `/`., schema: { type: boolean } }
        - { name: ttl, in: query, description: Seconds or `none`., schema: { type: string } }
        - { name: expires-at, in: query, schema: { type: string, format: date-time } }
        - { name: max-age, in: query, description: Seconds or `none`., schema: { type: string } }
        - { name: max-bytes, in: query, description: Bytes or `none`., schema: { type: string } }
        - { name: confirm, in: query, description: Permits a stricter rule., schema: { type: boolean } }
        - { name: lose-state, in: query, description: Also trims where the state of a fold cannot be saved., schema: { type: boolean } }
        - { name: limit, in: query, schema: { type: integer, minimum: 1, default: 1000 } }
        - { name: after, in: query, description: The `next` of the response before., schema: { type: string } }
      responses:
        "200":
          description: So many streams of the page were changed.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content:
            application/json:
              schema: { type: object, required: [streams], properties: { streams: { type: integer }, next: { type: string } } }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    get:
      operationId: previewRetention
      tags: [Streams]
      summary: List the streams that such a change would alter
      parameters: *retention-change
      responses: &retention-preview
        "200":
          description: A page of streams, which can be empty before the end.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/RetentionPreview" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkRetentionPreview
      tags: [Streams]
      summary: The same without a body
      parameters: *retention-change
      responses: *retention-preview

  /{bucket}/__ds/deleted:
    parameters:
      - $ref: "#/components/parameters/bucket"
    get:
      operationId: listDeleted
      tags: [Deletions]
      summary: List the soft-deleted streams of a bucket
      parameters:
        - name: prefix
          in: query
          description: Only streams whose names began with this text.
          schema: { type: string }
        - name: after
          in: query
          description: The `next` of the last response.
          schema: { type: string }
        - name: limit
          in: query
          description: At most this many streams.
          schema: { type: integer, minimum: 1, default: 1000 }
      responses: &deleted
        "200":
          description: The streams that the client could read, by name.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/DeletedList" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkDeleted
      tags: [Deletions]
      summary: The same without a body
      responses: *deleted

  /{bucket}/__ds/append:
    parameters:
      - $ref: "#/components/parameters/bucket"
    post:
      operationId: appendToMany
      tags: [Streams]
      summary: Append to many streams
      description: Each line is an append, and gets a line in the response. The lines of one stream are applied in order. Nothing is atomic across lines.
      parameters:
        - name: wait
          in: query
          description: After so many milliseconds, the response has the results that there are. A line without one has an unknown outcome.
          schema: { type: integer, minimum: 1, maximum: 60000 }
        - name: order
          in: query
          description: Applies all lines in order, like those of one stream.
          schema: { type: string, enum: [lines] }
      requestBody:
        required: true
        content:
          application/x-ndjson:
            schema:
              type: string
              description: >-
                Up to 1,000 lines of up to 1 MiB. Each is an object with `stream`, and any of `data`, `base64`, `content_type`,
                `producer` (`id`, `epoch`, `seq`), `close`, `if_match`, `stream_seq` and `create` (`ttl`, `expires_at`, `retention_max_age`, `retention_max_bytes`,
                `retention_max_snapshots`, `retention_snapshot`, `fold`, `attributes`).
      responses:
        "200":
          description: The results, in the order of the lines.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content:
            application/x-ndjson:
              schema:
                type: string
                description: >-
                  On each line an object with `line`, `status`, and any of `created`, `next_offset`, `closed`, `producer_epoch`,
                  `producer_seq`, `producer_expected_seq`, `producer_received_seq`, `retry_after` and `error`.
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }

  /{bucket}/__ds/otlp/v1/{signal}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/signal"
    post:
      operationId: exportTelemetry
      tags: [Streams]
      summary: Store spans or log records of OpenTelemetry
      description: OTLP/HTTP. Each span or log record is appended to the stream `traces/TRACE_ID`. Metrics are dropped.
      parameters:
        - $ref: "#/components/parameters/Stream-TTL"
        - $ref: "#/components/parameters/Stream-Expires-At"
        - $ref: "#/components/parameters/Stream-Retention-Max-Age"
        - $ref: "#/components/parameters/Stream-Retention-Max-Bytes"
        - $ref: "#/components/parameters/Stream-Retention-Max-Snapshots"
        - $ref: "#/components/parameters/Stream-Retention-Snapshot"
        - $ref: "#/components/parameters/Stream-Fold"
        - $ref: "#/components/parameters/Stream-Attributes"
      requestBody: { $ref: "#/components/requestBodies/Otlp" }
      responses:
        "200": { $ref: "#/components/responses/Otlp" }
        4XX: { $ref: "#/components/responses/Otlp" }
        5XX: { $ref: "#/components/responses/Otlp" }

  /{bucket}/__ds/otlp/{folder}/v1/{signal}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/signal"
      - { name: folder, in: path, required: true, description: Takes the place of `traces`. It can contain `/`., schema: { type: string } }
    post:
      operationId: exportTelemetryToFolder
      tags: [Streams]
      summary: Store spans or log records of OpenTelemetry in a folder
      parameters:
        - $ref: "#/components/parameters/Stream-TTL"
        - $ref: "#/components/parameters/Stream-Expires-At"
        - $ref: "#/components/parameters/Stream-Retention-Max-Age"
        - $ref: "#/components/parameters/Stream-Retention-Max-Bytes"
        - $ref: "#/components/parameters/Stream-Retention-Max-Snapshots"
        - $ref: "#/components/parameters/Stream-Retention-Snapshot"
        - $ref: "#/components/parameters/Stream-Fold"
        - $ref: "#/components/parameters/Stream-Attributes"
      requestBody: { $ref: "#/components/requestBodies/Otlp" }
      responses:
        "200": { $ref: "#/components/responses/Otlp" }
        4XX: { $ref: "#/components/responses/Otlp" }
        5XX: { $ref: "#/components/responses/Otlp" }

  /{bucket}/__ds/undelete/{stream}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/stream"
    post:
      operationId: undeleteStream
      tags: [Deletions]
      summary: Undelete a soft-deleted stream
      parameters:
        - name: id
          in: query
          description: The `id` in the list of soft-deleted streams; by default the one that was deleted last. With it, the request can be repeated safely.
          schema: { type: string }
        - name: as
          in: query
          description: Another name for the stream, in the same bucket.
          schema: { type: string }
      responses:
        "201":
          description: The stream is back.
          headers: &undeleted-headers
            Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
            Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
        "200":
          description: An earlier request has undeleted this stream.
          headers: *undeleted-headers
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }

  /{bucket}/__ds/erasures:
    parameters:
      - $ref: "#/components/parameters/bucket"
    post:
      operationId: erase
      tags: [Deletions]
      summary: Remove streams for good
      description: A request has exactly one of `stream`, `prefix`, `all` and `matching`. It can be repeated safely.
      parameters: &selector
        - name: stream
          in: query
          description: Erases the streams that have or had this name.
          schema: { type: string }
        - name: prefix
          in: query
          description: Erases the streams whose names begin with this text.
          schema: { type: string, minLength: 1 }
        - name: all
          in: query
          description: Erases all streams of the bucket.
          schema: { type: boolean, default: false }
        - name: matching
          in: query
          description: Erases the streams that meet `where` and `before`. Needs at least one of them.
          schema: { type: boolean, default: false }
        - name: open-ended
          in: query
          description: Accepts a `prefix` or `within` that does not end with `/`, and so also selects longer names. A preview does not need it.
          schema: { type: boolean, default: false }
        - name: within
          in: query
          description: With `matching`, only streams whose names begin with this text.
          schema: { type: string, minLength: 1 }
        - name: where
          in: query
          description: With `matching`, conditions on the attributes, such as `/user=ada`. All must hold.
          schema: { type: array, maxItems: 16, items: { type: string } }
        - name: before
          in: query
          description: With `matching`, the last append is before this time, in RFC 3339 or milliseconds since 1970.
          schema: { type: string }
        - name: limit
          in: query
          description: The request ends after so many streams or about 5 s, and has `next` unless it is complete.
          schema: { type: integer, minimum: 1, maximum: 10000 }
        - name: after
          in: query
          description: The `next` of the response before.
          schema: { type: string }
        - name: forks
          in: query
          description: Also erases their forks and the forks of those, in any bucket.
          schema: { type: boolean, default: false }
      responses:
        "202":
          description: The streams are gone for all clients. Files and objects lose them within the deadline.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Erasure" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    get:
      operationId: previewErasure
      tags: [Deletions]
      summary: List what an erasure would remove
      description: Erases nothing. A page can be empty before the end.
      parameters: *selector
      responses: &selected
        "200":
          description: A page of the selected streams.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/ErasurePreview" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkErasurePreview
      tags: [Deletions]
      summary: The same without a body
      parameters: *selector
      responses: *selected

  /{bucket}/__ds/erasures/{erasure}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - name: erasure
        in: path
        required: true
        description: The `id` in the response to the request.
        schema: { type: string }
    get:
      operationId: describeErasure
      tags: [Deletions]
      summary: Ask whether an erasure is done
      responses: &erasure
        "200":
          description: The erasure.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Erasure" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkErasure
      tags: [Deletions]
      summary: The same without a body
      responses: *erasure

  /{bucket}:
    parameters:
      - $ref: "#/components/parameters/bucket"
    put:
      operationId: createBucket
      tags: [Buckets]
      summary: Create a bucket
      parameters:
        - name: Bucket-Ack
          in: header
          description: When changes are acknowledged, once a majority of the replicas has them or once they are also in the object store.
          schema: { type: string, enum: [quorum, offloaded], default: quorum }
        - $ref: "#/components/parameters/Bucket-Public"
        - $ref: "#/components/parameters/Bucket-Keep-Deleted"
        - $ref: "#/components/parameters/Bucket-Default-TTL"
        - $ref: "#/components/parameters/Bucket-Max-Streams"
        - $ref: "#/components/parameters/Bucket-Max-Bytes"
        - $ref: "#/components/parameters/Bucket-Max-Requests-Per-Second"
        - $ref: "#/components/parameters/Bucket-Max-Bytes-Per-Second"
        - $ref: "#/components/parameters/Bucket-Max-Readers"
      responses:
        "201":
          description: The bucket was created.
          headers:
            Settings-Applied: { $ref: "#/components/headers/Settings-Applied" }
            Location: { $ref: "#/components/headers/Location" }
            Bucket-Ack: { $ref: "#/components/headers/Bucket-Ack" }
            Bucket-Public: { $ref: "#/components/headers/Bucket-Public" }
            Bucket-Keep-Deleted: { $ref: "#/components/headers/Bucket-Keep-Deleted" }
            Bucket-Default-TTL: { $ref: "#/components/headers/Bucket-Default-TTL" }
            Bucket-Max-Streams: { $ref: "#/components/headers/Bucket-Max-Streams" }
            Bucket-Max-Bytes: { $ref: "#/components/headers/Bucket-Max-Bytes" }
            Bucket-Max-Requests-Per-Second: { $ref: "#/components/headers/Bucket-Max-Requests-Per-Second" }
            Bucket-Max-Bytes-Per-Second: { $ref: "#/components/headers/Bucket-Max-Bytes-Per-Second" }
            Bucket-Max-Readers: { $ref: "#/components/headers/Bucket-Max-Readers" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Bucket" } } }
        "200":
          description: The bucket exists with these settings.
          headers: &bucket-headers
            Settings-Applied: { $ref: "#/components/headers/Settings-Applied" }
            Bucket-Ack: { $ref: "#/components/headers/Bucket-Ack" }
            Bucket-Public: { $ref: "#/components/headers/Bucket-Public" }
            Bucket-Keep-Deleted: { $ref: "#/components/headers/Bucket-Keep-Deleted" }
            Bucket-Default-TTL: { $ref: "#/components/headers/Bucket-Default-TTL" }
            Bucket-Max-Streams: { $ref: "#/components/headers/Bucket-Max-Streams" }
            Bucket-Max-Bytes: { $ref: "#/components/headers/Bucket-Max-Bytes" }
            Bucket-Max-Requests-Per-Second: { $ref: "#/components/headers/Bucket-Max-Requests-Per-Second" }
            Bucket-Max-Bytes-Per-Second: { $ref: "#/components/headers/Bucket-Max-Bytes-Per-Second" }
            Bucket-Max-Readers: { $ref: "#/components/headers/Bucket-Max-Readers" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Bucket" } } }
        "409": { $ref: "#/components/responses/Conflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    patch:
      operationId: changeBucket
      tags: [Buckets]
      summary: Change settings of a bucket
      description: Settings that the request does not name stay as they are. `Bucket-Ack` cannot be changed.
      parameters:
        - $ref: "#/components/parameters/Bucket-Public"
        - $ref: "#/components/parameters/Bucket-Keep-Deleted"
        - $ref: "#/components/parameters/Bucket-Default-TTL"
        - $ref: "#/components/parameters/Bucket-Max-Streams"
        - $ref: "#/components/parameters/Bucket-Max-Bytes"
        - $ref: "#/components/parameters/Bucket-Max-Requests-Per-Second"
        - $ref: "#/components/parameters/Bucket-Max-Bytes-Per-Second"
        - $ref: "#/components/parameters/Bucket-Max-Readers"
      responses:
        "200":
          description: The settings after the change.
          headers: *bucket-headers
          content: { application/json: { schema: { $ref: "#/components/schemas/Bucket" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    get:
      operationId: describeBucket
      tags: [Buckets]
      summary: Describe a bucket, list or search its streams, or follow many of them
      description: With `where` or `contains`, and without `list` and `live`, this is a search. In all three cases the path `/v1/stream` stands for `/default`.
      parameters:
        - $ref: "#/components/parameters/usage"
        - name: list
          in: query
          description: Lists the names of streams.
          allowEmptyValue: true
          schema: { type: string }
        - name: prefix
          in: query
          description: Only streams whose names begin with this text.
          schema: { type: string }
        - name: after
          in: query
          description: "With `list`: the `next` of the last response. In a search: its `Stream-Next-Page`. With `live`: begins after the event with this `id`, or with `start` at the beginning of each stream."
          schema: { type: string }
        - name: limit
          in: query
          description: At most this many streams and folders, or matches of a search.
          schema: { type: integer, minimum: 1, default: 1000 }
        - name: order
          in: query
          description: With `list`, lists details, by name or beginning with the latest append.
          schema: { type: string, enum: [name, recent] }
        - name: delimiter
          in: query
          description: With `list`, joins names to folders, and lists details.
          schema: { type: string, enum: [/] }
        - $ref: "#/components/parameters/where"
        - $ref: "#/components/parameters/contains"
        - $ref: "#/components/parameters/ignore-case"
        - $ref: "#/components/parameters/join"
        - name: having
          in: query
          description: In a search, conditions that the attributes of a stream must meet.
          schema: { type: array, maxItems: 16, items: { type: string, maxLength: 1024 } }
        - name: last
          in: query
          description: In a search, only so many of the last matches of each stream, newest first.
          schema: { type: integer, minimum: 1, maximum: 100000 }
        - name: until
          in: query
          description: In a search, only records before this time. In a list, only streams whose last append is before it.
          schema: { type: string }
        - name: attributes
          in: query
          description: With `live`, adds `attributes` events.
          schema: { type: boolean }
        - name: data
          in: query
          description: With `live`, `false` leaves out the `data` events.
          schema: { type: boolean }
        - $ref: "#/components/parameters/heartbeat"
        - name: live
          in: query
          description: Follows the streams of the bucket with server-sent events.
          schema: { type: string, enum: [sse] }
        - name: stream
          in: query
          description: With `live`, follows the stream with this name. Can be repeated, within 64 KiB for the URL and the headers.
          schema: { type: string }
        - name: at
          in: query
          description: With `live` and in a search, only what happened at or after this time, in RFC 3339 or in milliseconds since 1970.
          schema: { type: string }
        - name: Last-Event-ID
          in: header
          description: With `live`, continues after the event with this `id`.
          schema: { type: string }
      responses:
        "200": &bucket
          description: The bucket, with `list` its streams, the matches of a search, or with `live` the events of its streams.
          headers:
            Bucket-Ack: { $ref: "#/components/headers/Bucket-Ack" }
            Bucket-Public: { $ref: "#/components/headers/Bucket-Public" }
            Bucket-Keep-Deleted: { $ref: "#/components/headers/Bucket-Keep-Deleted" }
            Bucket-Default-TTL: { $ref: "#/components/headers/Bucket-Default-TTL" }
            Bucket-Max-Streams: { $ref: "#/components/headers/Bucket-Max-Streams" }
            Bucket-Max-Bytes: { $ref: "#/components/headers/Bucket-Max-Bytes" }
            Bucket-Max-Requests-Per-Second: { $ref: "#/components/headers/Bucket-Max-Requests-Per-Second" }
            Bucket-Max-Bytes-Per-Second: { $ref: "#/components/headers/Bucket-Max-Bytes-Per-Second" }
            Bucket-Max-Readers: { $ref: "#/components/headers/Bucket-Max-Readers" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
            Stream-Has-More: { $ref: "#/components/headers/Stream-Has-More" }
            Stream-Next-Page: { description: The value of `after` that continues a search, schema: { type: string } }
            Stream-Searched:
              description: The number of streams that this response of a search has finished
              schema: { type: integer, minimum: 0 }
            Stream-Searched-To:
              description: The time of the last append of the stream that an unfinished search has reached
              schema: { type: string, format: date-time }
          content:
            application/json:
              schema:
                oneOf:
                  - $ref: "#/components/schemas/Bucket"
                  - $ref: "#/components/schemas/StreamList"
            application/x-ndjson:
              schema: { type: string, description: "On each line a match with `stream`, `offset`, `next`, `time`, and `data` or `base64`." }
            text/event-stream:
              schema: { type: string, description: "Events `data`, `created`, `attributes`, `trimmed`, `closed`, `deleted`, `control`, `skipped` and `error`." }
        "204":
          description: The client has received the last event.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    post:
      operationId: followStreams
      tags: [Buckets]
      summary: Follow many streams whose names are too long for a URL
      description: Takes the other parameters and headers of `GET` with `live`, and has the same response.
      parameters:
        - { name: live, in: query, required: true, schema: { type: string, enum: [sse] } }
        - { name: Last-Event-ID, in: header, schema: { type: string } }
      requestBody:
        description: The parameters `stream` and `prefix`, in at most 64 KiB.
        required: true
        content: { application/x-www-form-urlencoded: { schema: { type: string } } }
      responses:
        "204":
          description: The client has received the last event.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
        2XX:
          description: The events of the streams.
          content: { text/event-stream: { schema: { type: string } } }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkBucket
      tags: [Buckets]
      summary: Check that a bucket exists
      responses:
        "200": *bucket
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    delete:
      operationId: deleteBucket
      tags: [Buckets]
      summary: Delete an empty bucket
      responses:
        "204":
          description: The bucket was deleted.
        "403":
          description: The default bucket cannot be deleted.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/Conflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }

  /v1/buckets:
    get:
      operationId: listBuckets
      tags: [Buckets]
      summary: List the buckets in which the client has a permission
      parameters: &buckets-parameters
        - $ref: "#/components/parameters/usage"
        - name: prefix
          in: query
          description: Only names that begin with this text.
          schema: { type: string }
        - name: after
          in: query
          description: Only names after this one. Send `next` of the last response.
          schema: { type: string }
        - name: limit
          in: query
          description: At most this many buckets, up to 1,000.
          schema: { type: integer, minimum: 1 }
      responses: &buckets
        "200":
          description: A page of buckets, ordered by name.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/BucketList" } } }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkBuckets
      tags: [Buckets]
      summary: The same without a body
      parameters: *buckets-parameters
      responses: *buckets
  /v1/top:
    get:
      operationId: readTop
      tags: [Buckets]
      summary: Name the busiest buckets, streams and subjects that the client manages, and their slow requests
      parameters: &top-parameters
        - { name: bucket, in: query, description: Only this bucket., schema: { type: string } }
        - { name: limit, in: query, description: The rows of each table., schema: { type: integer, minimum: 1, maximum: 50, default: 10 } }
      responses: &top
        "200":
          description: The traffic of all gateways in the last seconds.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Top" } } }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkTop
      tags: [Buckets]
      summary: The same without a body
      parameters: *top-parameters
      responses: *top
  /{bucket}/__ds/subscriptions:
    parameters:
      - $ref: "#/components/parameters/bucket"
    get:
      operationId: listSubscriptions
      tags: [Subscriptions]
      summary: List the subscriptions of a bucket, without their streams
      parameters: &subscription-page
        - name: after
          in: query
          description: Only subscriptions after this id.
          schema: { type: string }
        - name: limit
          in: query
          description: The most subscriptions to return.
          schema: { type: integer, minimum: 1, maximum: 100, default: 100 }
      responses: &subscription-list
        "200":
          description: A page of subscriptions.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/SubscriptionList" } } }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkSubscriptions
      tags: [Subscriptions]
      summary: The same without a body
      parameters: *subscription-page
      responses: *subscription-list
  /{bucket}/__ds/subscriptions/{id}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/id"
    put:
      operationId: createSubscription
      tags: [Subscriptions]
      summary: Create a subscription, or confirm that it exists
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/NewSubscription" } } }
      responses:
        "201":
          description: The subscription was created.
          headers:
            Settings-Applied: { $ref: "#/components/headers/Settings-Applied" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Subscription" } } }
        "200": &subscription
          description: The subscription.
          headers:
            Settings-Applied: { $ref: "#/components/headers/Settings-Applied" }
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Subscription" } } }
        "409": { $ref: "#/components/responses/SubscriptionConflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    get:
      operationId: describeSubscription
      tags: [Subscriptions]
      summary: Describe a subscription
      parameters: &subscription-streams
        - name: pending_only
          in: query
          description: Lists only the streams with work.
          schema: { type: boolean, default: false }
        - name: stream
          in: query
          description: Lists only this stream.
          schema: { type: string }
      responses: &subscription-description
        "200": *subscription
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkSubscription
      tags: [Subscriptions]
      summary: Check that a subscription exists
      parameters: *subscription-streams
      responses: *subscription-description
    patch:
      operationId: updateSubscription
      tags: [Subscriptions]
      summary: Change settings, and keep all work
      description: A JSON merge patch. `null` brings the default back.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                lease_ttl_ms: { type: [integer, "null"], minimum: 1000, maximum: 600000 }
                leases: { enum: [subscription, stream, null] }
                description: { type: [string, "null"], maxLength: 4096 }
                pending_only: { type: [boolean, "null"] }
                missed: { type: "null", description: Clears the missed work. }
                webhook:
                  type: object
                  properties:
                    url: { type: string, format: uri }
                    authorization: { type: [string, "null"], maxLength: 8192, description: Another URL needs it again. }
                dead_letter:
                  type: [object, "null"]
                  properties:
                    stream: { type: string }
                    max_attempts: { type: [integer, "null"], minimum: 1, maximum: 1000 }
      responses: *subscription-description
    delete:
      operationId: deleteSubscription
      tags: [Subscriptions]
      summary: Delete a subscription
      responses:
        "204":
          description: There is no such subscription any more.
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
  /{bucket}/__ds/subscriptions/{id}/streams:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/id"
    post:
      operationId: linkStreams
      tags: [Subscriptions]
      summary: Link streams by name
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [streams]
              properties:
                streams: { type: array, items: { type: string } }
      responses: &subscription-change
        "204":
          description: The subscription has this form.
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
  /{bucket}/__ds/subscriptions/{id}/streams/{path}:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/id"
      - name: path
        in: path
        required: true
        description: The name of the stream.
        schema: { type: string }
    delete:
      operationId: unlinkStream
      tags: [Subscriptions]
      summary: Remove a link by name
      responses: *subscription-change
  /{bucket}/__ds/subscriptions/{id}/claim:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/id"
    post:
      operationId: claimSubscription
      tags: [Subscriptions]
      summary: Get the lease of a subscription that has work
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [worker]
              properties:
                worker: { type: string, minLength: 1, maxLength: 256 }
                pending_only: { type: boolean, default: false, description: "Lists only streams with work, at most 256." }
                max_streams: { type: integer, minimum: 1, default: 1, description: "With leases for single streams: how many to take. At most 256 are given." }
      responses:
        "200":
          description: The worker has the lease.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Claim" } } }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/SubscriptionConflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
  /{bucket}/__ds/subscriptions/{id}/wait:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/id"
    post:
      operationId: waitForWork
      tags: [Subscriptions]
      summary: Wait until this worker should claim, for 20 seconds at most
      responses:
        "200":
          description: The wait has ended. Nothing is reserved.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content:
            application/json:
              schema:
                type: object
                required: [has_work]
                properties:
                  has_work: { type: boolean }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
  /{bucket}/__ds/subscriptions/{id}/renew:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/id"
    post:
      operationId: renewLeases
      tags: [Subscriptions]
      summary: Renew or end several leases, with the present access token
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [leases]
              properties:
                leases: { type: array, maxItems: 1024, items: { $ref: "#/components/schemas/Renewal" } }
      responses:
        "200":
          description: A result for each lease, in the same order.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content:
            application/json:
              schema:
                type: object
                required: [leases, next_wake]
                properties:
                  leases:
                    type: array
                    items:
                      type: object
                      properties:
                        token: { type: string, description: The lease token from now on. }
                        error: { type: object, properties: { code: { type: string }, message: { type: string } } }
                  next_wake: { type: boolean, description: "Whether a lease has ended, and there is more to claim." }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
  /{bucket}/__ds/subscriptions/{id}/replay:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/id"
    post:
      operationId: replayDeadLetters
      tags: [Subscriptions]
      summary: Hand the next dead letters to the workers again
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                until: { $ref: "#/components/schemas/Offset" }
      responses:
        "200":
          description: A part was replayed.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content:
            application/json:
              schema:
                type: object
                required: [replayed, missing, more, until]
                properties:
                  replayed: { type: integer }
                  missing: { type: integer, description: Dead letters whose events no longer exist. }
                  more: { type: boolean, description: Whether to repeat the request with this `until`. }
                  until: { $ref: "#/components/schemas/Offset" }
        "404": { $ref: "#/components/responses/NotFound" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
  /{bucket}/__ds/subscriptions/{id}/ack:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/id"
    post:
      operationId: acknowledge
      tags: [Subscriptions]
      summary: Report progress, renew the lease, or end it
      description: Needs the lease token of the claim in `Authorization`.
      requestBody: &acknowledgement
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/Acknowledgement" } } }
      responses: &acknowledged
        "200":
          description: The report was accepted.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content:
            application/json:
              schema:
                type: object
                required: [ok, next_wake]
                properties:
                  ok: { const: true }
                  next_wake: { type: boolean, description: Whether something is left and another wake began. }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/SubscriptionConflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
  /{bucket}/__ds/subscriptions/{id}/callback:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/id"
    post:
      operationId: callBack
      tags: [Subscriptions]
      summary: The same for the receiver of a webhook
      description: Needs the lease token of the webhook in `Authorization`.
      requestBody: *acknowledgement
      responses: *acknowledged
  /{bucket}/__ds/subscriptions/{id}/release:
    parameters:
      - $ref: "#/components/parameters/bucket"
      - $ref: "#/components/parameters/id"
    post:
      operationId: releaseSubscription
      tags: [Subscriptions]
      summary: End the lease without progress
      description: Needs the lease token of the claim in `Authorization`.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [wake_id, generation]
              properties:
                wake_id: { type: string }
                generation: { type: integer }
                stopped: { type: boolean, default: false, description: This is no attempt on a message. }
      responses:
        "204":
          description: The lease has ended.
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/SubscriptionConflict" }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
  /{bucket}/__ds/jwks.json:
    parameters:
      - $ref: "#/components/parameters/bucket"
    get:
      operationId: readKeys
      tags: [Subscriptions]
      summary: Read the public keys that sign webhooks
      responses: &keys
        "200":
          description: A JSON Web Key Set.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/jwk-set+json: { schema: { type: object } } }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
        5XX: { $ref: "#/components/responses/Failure" }
    head:
      operationId: checkKeys
      tags: [Subscriptions]
      summary: The same without a body
      responses: *keys

  /health:
    get:
      operationId: health
      tags: [Health]
      summary: Check that the process runs
      responses: &health
        "200":
          description: The process runs.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Status" } } }
    head:
      operationId: checkHealth
      tags: [Health]
      summary: The same without a body
      responses: *health
  /ready:
    get:
      operationId: ready
      tags: [Health]
      summary: Check that the server can serve requests
      responses: &ready
        "200":
          description: The server can serve requests.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Status" } } }
        "503":
          description: The server has not found its cluster yet, has lost it, or is about to stop.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/Status" } } }
    head:
      operationId: checkReady
      tags: [Health]
      summary: The same without a body
      responses: *ready
  /v1/cluster:
    get:
      operationId: describeCluster
      tags: [Health]
      summary: Describe the health of the cluster
      description: An access token needs `manage` for every bucket.
      responses: &cluster
        "200":
          description: The health, also if nodes are down.
          headers:
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
          content: { application/json: { schema: { $ref: "#/components/schemas/ClusterHealth" } } }
        4XX: { $ref: "#/components/responses/InvalidRequest" }
    head:
      operationId: checkCluster
      tags: [Health]
      summary: The same without a body
      responses: *cluster
  /console/{file}:
    parameters:
      - name: file
        in: path
        required: true
        description: "`/console/` is `index.html`. `/console` redirects there, and so does `/` in a browser."
        schema: { type: string }
    get:
      operationId: readConsoleFile
      tags: [Console]
      summary: Read a file of the web console
      security: []
      parameters: &console-parameters
        - $ref: "#/components/parameters/If-None-Match"
      responses: &console
        "200":
          description: The file.
          headers: &console-headers
            Cache-Control: { $ref: "#/components/headers/Cache-Control" }
            Content-Security-Policy: { schema: { type: string } }
            Cross-Origin-Opener-Policy: { schema: { type: string, enum: [same-origin] } }
            ETag: { $ref: "#/components/headers/ETag" }
            Referrer-Policy: { schema: { type: string, enum: [no-referrer] } }
            Vary: { schema: { type: string } }
            X-Frame-Options: { schema: { type: string, enum: [DENY] } }
          content: { "*/*": { schema: { type: string, format: binary } } }
        "304":
          description: The client has this file.
          headers: *console-headers
        "404": { $ref: "#/components/responses/NotFound" }
    head:
      operationId: checkConsoleFile
      tags: [Console]
      summary: The same without a body
      parameters: *console-parameters
      responses: *console

components:
  securitySchemes:
    Token:
      type: http
      scheme: bearer
      bearerFormat: JWT
      description: The header `Authorization`. `docs/operate/security.md` explains access tokens. `WWW-Authenticate` says why one was not accepted.
    TokenInQuery:
      type: apiKey
      in: query
      name: access_token
      description: For an `EventSource`, which sends no headers.

  parameters:
    usage:
      name: usage
      in: query
      description: Adds what a bucket uses. Needs `read` or `manage` on all of it.
      schema: { type: boolean }
    heartbeat:
      name: heartbeat
      in: query
      description: With `live=sse`, the server announces the interval of its heartbeats, and shortens it while events flow.
      schema: { type: string, enum: [active, idle] }
    bucket:
      name: bucket
      in: path
      required: true
      schema: { type: string, pattern: "^[a-z0-9][a-z0-9_-]{1,63}$", default: default }
    signal:
      name: signal
      in: path
      required: true
      schema: { enum: [traces, logs, metrics] }
    Stream-TTL:
      name: Stream-TTL
      in: header
      description: A new stream expires after this time in seconds without a read or an append. With `none`, never.
      schema: { oneOf: [{ type: integer, minimum: 1, maximum: 3162240000 }, { const: none }] }
    Stream-Expires-At:
      name: Stream-Expires-At
      in: header
      description: The stream expires at this time. Excludes `Stream-TTL`.
      schema: { type: string, format: date-time }
    Stream-Retention-Max-Age:
      name: Stream-Retention-Max-Age
      in: header
      description: Records that are older, in seconds, are trimmed.
      schema: { type: integer, minimum: 1, maximum: 3162240000 }
    Stream-Retention-Max-Bytes:
      name: Stream-Retention-Max-Bytes
      in: header
      description: What exceeds this size is trimmed, oldest records first.
      schema: { type: integer, minimum: 1, maximum: 9007199254740991 }
    Stream-Retention-Snapshot:
      name: Stream-Retention-Snapshot
      in: header
      description: What is older than the oldest retained snapshot is trimmed.
      schema: { type: string, enum: ["true"] }
    Stream-Retention-Max-Snapshots:
      name: Stream-Retention-Max-Snapshots
      in: header
      description: How many snapshots are retained.
      schema: { type: integer, minimum: 1, maximum: 100, default: 1 }
    Stream-Fold:
      name: Stream-Fold
      in: header
      description: The fold of the bucket that computes the state of the stream.
      schema: { type: string, pattern: "^[A-Za-z0-9_.-]{1,64}$" }
    Stream-Attributes:
      name: Stream-Attributes
      in: header
      description: The first attributes, a JSON object. An existing stream keeps its own.
      schema: { type: string, examples: ['{"user":"ada"}'] }
    stream:
      name: stream
      in: path
      required: true
      description: Up to 1,024 bytes of UTF-8. May contain `/`.
      schema: { type: string, minLength: 1 }
    id:
      name: id
      in: path
      required: true
      description: The id of the subscription, up to 256 bytes without `/`.
      schema: { type: string, minLength: 1 }
    where:
      name: where
      in: query
      description: Conditions that messages must meet, or in a list the attributes. Each is a JSON pointer, alone or with an operator and a value.
      schema: { type: array, maxItems: 16, items: { type: string, maxLength: 1024, examples: [/type=tool_call, "/ms>=500", "!/error"] } }
    contains:
      name: contains
      in: query
      description: Texts that records or the values of messages must contain, or in a list the name or the values of the attributes.
      schema: { type: array, maxItems: 16, items: { type: string, minLength: 1, maxLength: 1024 } }
    ignore-case:
      name: ignore-case
      in: query
      description: Whether `contains` takes upper and lower case for the same.
      schema: { type: boolean }
    join:
      name: join
      in: query
      description: Lets `contains` find a text across consecutive messages. `deltas` is the default of a search, and `none` that of a read.
      schema: { type: string, maxLength: 1024, examples: [deltas, none, /text] }
    Accept-Encoding:
      name: Accept-Encoding
      in: header
      description: How the response may be compressed, `gzip` or `zstd`.
      schema: { type: string }
    Bucket-Public:
      name: Bucket-Public
      in: header
      description: Whether everyone can read the streams of the bucket without an access token.
      schema: { type: string, enum: ["true", "false"] }
    Bucket-Default-TTL:
      name: Bucket-Default-TTL
      in: header
      description: The `Stream-TTL` of new streams that name no lifetime, except forks.
      schema: { oneOf: [{ type: integer, minimum: 1, maximum: 3162240000 }, { const: none }] }
    Bucket-Keep-Deleted:
      name: Bucket-Keep-Deleted
      in: header
      description: For how many seconds soft-deleted streams can be undeleted.
      schema: { oneOf: [{ type: integer, minimum: 1, maximum: 316224000 }, { const: none }] }
    Bucket-Max-Streams:
      name: Bucket-Max-Streams
      in: header
      description: How many streams the bucket can have.
      schema: { oneOf: [{ type: integer, minimum: 0 }, { const: none }] }
    Bucket-Max-Bytes:
      name: Bucket-Max-Bytes
      in: header
      description: How many stored bytes the bucket can have.
      schema: { oneOf: [{ type: integer, minimum: 0 }, { const: none }] }
    Bucket-Max-Requests-Per-Second:
      name: Bucket-Max-Requests-Per-Second
      in: header
      description: How many requests each gateway accepts in a second.
      schema: { oneOf: [{ type: integer, minimum: 1 }, { const: none }] }
    Bucket-Max-Bytes-Per-Second:
      name: Bucket-Max-Bytes-Per-Second
      in: header
      description: How many bytes in requests each gateway accepts in a second.
      schema: { oneOf: [{ type: integer, minimum: 1 }, { const: none }] }
    Bucket-Max-Readers:
      name: Bucket-Max-Readers
      in: header
      description: How many live reads each gateway serves at the same time.
      schema: { oneOf: [{ type: integer, minimum: 1 }, { const: none }] }
    Content-Encoding:
      name: Content-Encoding
      in: header
      description: How the body is compressed, `gzip`, `deflate`, `zstd` or `br`. The server stores the original bytes.
      schema: { type: string }
    If-None-Match:
      name: If-None-Match
      in: header
      description: The `ETag` of an earlier response. The status is 304 if it would be the same.
      schema: { type: string }
    Stream-Closed:
      name: Stream-Closed
      in: header
      description: Closes the stream after this content. Nothing can be appended any more.
      schema: { type: string, enum: ["true"] }

  requestBodies:
    Otlp:
      description: An export request of OTLP, of up to 64 MiB.
      content:
        application/x-protobuf: { schema: { type: string, format: binary } }
        application/json: { schema: { type: object } }
    Records:
      description: Up to 16 MiB. A JSON stream stores each element of an array as a message, and any other value as one message.
      content:
        application/json: { schema: {} }
        text/plain: { schema: { type: string } }
        "*/*": { schema: { type: string, format: binary } }

  headers:
    Accept-Encoding: { description: The codings that the server knows, schema: { type: string } }
    Allow: { description: The methods that the path supports, schema: { type: string } }
    Bucket-Ack: { description: When changes in the bucket are acknowledged, schema: { type: string, enum: [quorum, offloaded] } }
    Bucket-Default-TTL: { description: The default lifetime of new streams in seconds, schema: { type: integer } }
    Bucket-Keep-Deleted: { description: For how many seconds soft-deleted streams can be undeleted, schema: { type: integer } }
    Bucket-Max-Bytes: { description: How many stored bytes the bucket can have, schema: { type: integer } }
    Bucket-Max-Bytes-Per-Second: { description: How many bytes in requests each gateway accepts in a second, schema: { type: integer } }
    Bucket-Max-Readers: { description: How many live reads each gateway serves at the same time, schema: { type: integer } }
    Bucket-Max-Requests-Per-Second: { description: How many requests each gateway accepts in a second, schema: { type: integer } }
    Bucket-Max-Streams: { description: How many streams the bucket can have, schema: { type: integer } }
    Bucket-Public: { description: Everyone can read the streams of the bucket, schema: { type: string, enum: ["true"] } }
    Cache-Control: { schema: { type: string } }
    Content-Encoding: { description: How the body is compressed, schema: { type: string } }
    Content-Location: { description: The URL of the snapshot that was chosen, schema: { type: string, format: uri } }
    ETag: { schema: { type: string } }
    Location: { description: The URL of what was created, schema: { type: string, format: uri } }
    Producer-Epoch: { description: The current epoch of the producer, schema: { type: integer } }
    Producer-Expected-Seq: { description: The sequence that is missing, schema: { type: integer } }
    Producer-Received-Seq: { description: The sequence of the request, schema: { type: integer } }
    Producer-Seq: { description: The latest sequence that was accepted, schema: { type: integer } }
    RateLimit: { description: What is left of the quotas of the bucket and of the access token, schema: { type: string, examples: ['"bucket-requests";a=99;w=1'] } }
    RateLimit-Policy: { description: The quotas of the bucket and of the access token, schema: { type: string, examples: ['"bucket-requests";q=100;w=1'] } }
    Repr-Digest: { description: The SHA-256 of the snapshot, schema: { type: string } }
    Retry-After: { description: Seconds to wait before the same request is sent again, schema: { type: integer } }
    Stream-Attributes: { description: What became of the attributes in the request, schema: { type: string, enum: [stored, ignored] } }
    Stream-Closed: { description: The stream is closed and ends at `Stream-Next-Offset`, schema: { type: string, enum: ["true"] } }
    Stream-Cursor: { description: The value of `cursor` for the next live request, schema: { type: string } }
    Stream-Earliest-Offset: { description: Where a trimmed stream begins, schema: { $ref: "#/components/schemas/Offset" } }
    Stream-Fold: { description: The fold that computed the state, schema: { type: string } }
    Stream-Fold-Error: { description: "Why the state ends before the requested position, or lacks its beginning", schema: { type: string } }
    Settings-Applied: { description: "`true` after a `PUT` or `PATCH`, and absent after a `GET`", schema: { type: string, enum: ["true"] } }
    Stream-Fold-Skipped: { description: How many events the fold refused and skipped, schema: { type: integer } }
    Stream-Fold-Start: { description: "Where the state begins, if the events before were trimmed", schema: { $ref: "#/components/schemas/Offset" } }
    Stream-Fold-Version: { description: "The version of the fold, unless an earlier one computed the state", schema: { type: string } }
    Stream-Has-More: { description: Whether another request may find more, schema: { type: string, enum: ["true", "false"] } }
    Stream-Next-Offset: { description: Where to continue reading; otherwise the tail, schema: { $ref: "#/components/schemas/Offset" } }
    Stream-Snapshot-Offset: { description: The offset of the snapshot, schema: { $ref: "#/components/schemas/Offset" } }
    Stream-Start-Offset: { description: Where the part of the stream begins that the response covers, schema: { $ref: "#/components/schemas/Offset" } }
    Stream-Up-To-Date: { description: The response reaches the tail, schema: { type: string, enum: ["true"] } }
    Vary: { schema: { type: string } }

  responses:
    Otlp:
      description: The export response of OTLP, or after an error a `google.rpc.Status`, in the encoding of the request.
      headers:
        Cache-Control: { $ref: "#/components/headers/Cache-Control" }
      content:
        application/x-protobuf: { schema: { type: string, format: binary } }
        application/json: { schema: { type: object } }
    NotFound:
      description: The bucket, the stream or the snapshot does not exist.
      headers:
        Cache-Control: { $ref: "#/components/headers/Cache-Control" }
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
    Conflict:
      description: The state of the bucket or stream does not allow the request. The code says why, and nothing was applied.
      headers:
        Cache-Control: { $ref: "#/components/headers/Cache-Control" }
        Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
        Stream-Closed: { $ref: "#/components/headers/Stream-Closed" }
        Stream-Snapshot-Offset: { $ref: "#/components/headers/Stream-Snapshot-Offset" }
        Producer-Epoch: { $ref: "#/components/headers/Producer-Epoch" }
        Producer-Seq: { $ref: "#/components/headers/Producer-Seq" }
        Producer-Expected-Seq: { $ref: "#/components/headers/Producer-Expected-Seq" }
        Producer-Received-Seq: { $ref: "#/components/headers/Producer-Received-Seq" }
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
    SubscriptionConflict:
      description: The state of the subscription does not allow the request. The code says why, and nothing was changed.
      headers:
        Cache-Control: { $ref: "#/components/headers/Cache-Control" }
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
    Gone:
      description: The content at this offset was trimmed, or the stream was deleted and forks still need it.
      headers:
        Cache-Control: { $ref: "#/components/headers/Cache-Control" }
        Stream-Earliest-Offset: { $ref: "#/components/headers/Stream-Earliest-Offset" }
        Stream-Snapshot-Offset: { $ref: "#/components/headers/Stream-Snapshot-Offset" }
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
    PreconditionFailed:
      description: The condition does not hold.
      headers:
        Cache-Control: { $ref: "#/components/headers/Cache-Control" }
        Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
        ETag: { $ref: "#/components/headers/ETag" }
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
    InvalidRequest:
      description: The server does not accept the request, and nothing was applied.
      headers:
        Cache-Control: { $ref: "#/components/headers/Cache-Control" }
        Allow: { $ref: "#/components/headers/Allow" }
        Accept-Encoding: { $ref: "#/components/headers/Accept-Encoding" }
        RateLimit: { $ref: "#/components/headers/RateLimit" }
        RateLimit-Policy: { $ref: "#/components/headers/RateLimit-Policy" }
        Retry-After: { $ref: "#/components/headers/Retry-After" }
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
    Failure:
      description: The server failed. Only after 504 the request may have been applied; it can be sent again.
      headers:
        Cache-Control: { $ref: "#/components/headers/Cache-Control" }
        Retry-After: { $ref: "#/components/headers/Retry-After" }
        Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
        Stream-Lost: { description: An operator has accepted the loss of the damaged bytes, schema: { type: string, enum: ["true"] } }
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
    Snapshot:
      description: The snapshot. The stream continues at `Stream-Next-Offset`.
      headers: &snapshot-headers
        ETag: { $ref: "#/components/headers/ETag" }
        Cache-Control: { $ref: "#/components/headers/Cache-Control" }
        Content-Location: { $ref: "#/components/headers/Content-Location" }
        Repr-Digest: { $ref: "#/components/headers/Repr-Digest" }
        Stream-Next-Offset: { $ref: "#/components/headers/Stream-Next-Offset" }
        Stream-Snapshot-Offset: { $ref: "#/components/headers/Stream-Snapshot-Offset" }
      content:
        application/json: { schema: { description: "A snapshot of this type, or the list.", anyOf: [{ $ref: "#/components/schemas/SnapshotList" }, {}] } }
        "*/*": { schema: { type: string, format: binary } }
    SnapshotNotModified:
      description: The client has this snapshot already.
      headers: *snapshot-headers

  schemas:
    Offset:
      description: A position in a stream. Clients send offsets as they received them. Of two offsets of a stream, the greater string is the later position.
      type: string
      examples: ["0000000000000000_0000000000000018"]
    Number: { type: integer, minimum: 0, maximum: 9007199254740991 }
    Status:
      type: object
      required: [status]
      properties:
        status: { enum: [ok, ready, starting, disconnected, stopping] }
    Bucket:
      type: object
      required: [bucket, ack]
      properties:
        bucket: { type: string }
        ack: { enum: [quorum, offloaded] }
        public: { type: boolean, description: Absent if it is false. }
        keep_deleted: { type: integer, description: Seconds. Absent if the bucket has no soft deletion. }
        default_ttl: { type: integer, description: Seconds. Absent if new streams have no default lifetime. }
        max_streams: { type: integer, description: "Absent, like every quota, if there is none." }
        max_bytes: { type: integer }
        max_requests_per_second: { type: integer }
        max_bytes_per_second: { type: integer }
        max_readers: { type: integer }
        usage: { $ref: "#/components/schemas/Usage" }
    Usage:
      type: object
      required: [streams, bytes, requests, received_bytes, sent_bytes]
      properties:
        streams: { type: integer }
        bytes: { type: integer, description: Stored bytes as the quota counts them. }
        requests: { type: integer }
        received_bytes: { type: integer }
        sent_bytes: { type: integer }
        traffic_since: { type: string, format: date-time, description: When those three totals began. }
    Load:
      type: object
      required: [requests_per_second, received_bytes_per_second, sent_bytes_per_second, readers]
      properties:
        bucket: { type: string, description: Absent in the total. }
        name: { type: string, description: Of a stream or a subject. }
        requests_per_second: { type: number }
        received_bytes_per_second: { type: integer }
        sent_bytes_per_second: { type: integer }
        readers: { type: integer, description: Open event streams. }
    Top:
      type: object
      required: [total, buckets, streams, subjects, slow]
      properties:
        total: { $ref: "#/components/schemas/Load" }
        buckets: &loads { type: array, items: { $ref: "#/components/schemas/Load" } }
        streams: *loads
        subjects: *loads
        slow:
          type: array
          items:
            type: object
            required: [time, bucket, operation, received_bytes, sent_bytes, took_ms, phases_ms]
            properties:
              time: { type: string, format: date-time }
              bucket: { type: string }
              stream: { type: string }
              operation: { type: string }
              status: { type: integer, description: Absent if the client left before the response. }
              received_bytes: { type: integer }
              sent_bytes: { type: integer }
              took_ms: { type: integer }
              phases_ms: { type: object, additionalProperties: { type: integer } }
              request_id: { type: string }
    RetentionPreview:
      type: object
      required: [streams]
      properties:
        streams:
          type: array
          items:
            type: object
            required: [name, stricter, expires, removed_bytes]
            properties:
              name: { type: string }
              stricter: { type: boolean, description: Whether the change needs `confirm`. }
              expires: { type: boolean, description: Whether the stream would expire within a minute. }
              removed_bytes: { type: integer }
        next: { type: string }
    BucketList:
      type: object
      required: [buckets]
      properties:
        buckets:
          type: array
          items:
            type: object
            description: The members of `Bucket`, and `access`.
            required: [bucket, ack, access]
            properties:
              bucket: { type: string }
              ack: { enum: [quorum, offloaded] }
              public: { type: boolean }
              keep_deleted: { type: integer }
              default_ttl: { type: integer }
              max_streams: { type: integer }
              max_bytes: { type: integer }
              max_requests_per_second: { type: integer }
              max_bytes_per_second: { type: integer }
              max_readers: { type: integer }
              usage: { $ref: "#/components/schemas/Usage" }
              access:
                type: array
                description: What the client may do. Each entry has either `prefix` or `stream`.
                items:
                  type: object
                  required: [permissions]
                  properties:
                    prefix: { type: string, description: The empty prefix includes the bucket itself. }
                    stream: { type: string }
                    permissions:
                      type: array
                      items: { enum: [read, append, create, delete, erase, snapshot, fold, subscribe, manage] }
        next: { type: string, description: The value of `after` for the next page. Absent on the last page. }
    ClusterHealth:
      type: object
      required: [status, summary, problems, nodes, groups, traffic]
      properties:
        status: { enum: [healthy, degraded, unavailable] }
        summary: { type: string, description: One sentence. }
        problems:
          type: array
          items:
            type: object
            required: [message, runbook]
            properties:
              message: { type: string }
              runbook: { type: string, description: The anchor of a heading in `docs/runbook.md`. }
        erasures: { type: string, description: 'A sentence about pending erasures, if there are any that are not overdue.' }
        nodes:
          type: array
          items:
            type: object
            required: [id, address, up, state]
            properties:
              id: { type: integer }
              address: { type: string }
              zone: { type: string }
              up: { type: boolean }
              state: { enum: [active, draining, unknown] }
              version: { type: string, description: Absent if the node does not answer. }
              disk:
                type: object
                description: Absent if the node does not answer, or has no data directory.
                required: [free_bytes, log_bytes, full]
                properties:
                  free_bytes: { type: integer }
                  log_bytes: { type: integer }
                  full: { type: boolean, description: Whether the node refuses appends for lack of space. }
        groups:
          type: array
          items:
            type: object
            required: [id, leader, replicas]
            properties:
              id: { type: integer, description: 0 is the meta group. }
              leader: { type: [integer, "null"] }
              replicas:
                type: array
                items:
                  type: object
                  required: [node, role, lag]
                  properties:
                    node: { type: integer }
                    role: { enum: [leader, follower, learner] }
                    lag: { type: [integer, "null"], description: The replication lag in entries. }
        traffic:
          type: object
          description: The counters of the gateway that answers, since its start.
          required: [gateway, uptime_ms, appends, appended_bytes, delivered_bytes]
          properties:
            gateway: { type: string, description: Random for each process. }
            uptime_ms: { type: integer }
            appends: { type: integer }
            appended_bytes: { type: integer }
            delivered_bytes: { type: integer }
    StreamList:
      type: object
      required: [bucket, streams]
      properties:
        bucket: { type: string }
        streams:
          type: array
          items:
            type: object
            description: Has more than `name` only with `order`, `where` or `delimiter`.
            required: [name]
            properties:
              name: { type: string }
              content_type: { type: string }
              bytes: { type: integer }
              tail: { $ref: "#/components/schemas/Offset" }
              earliest: { $ref: "#/components/schemas/Offset" }
              closed: { type: boolean }
              created_at: { type: string, format: date-time }
              appended_at: { type: string, format: date-time }
              forked_from: { type: string }
              fork_offset: { $ref: "#/components/schemas/Offset" }
              attributes: { $ref: "#/components/schemas/Attributes" }
              timers: { type: integer, minimum: 1, description: "The number of pending timers, if there are any." }
              maybe_repeated: { type: boolean, description: "The stream has had an append since the list began, and an earlier page may have it." }
        folders: { type: array, items: { type: string }, description: With `delimiter`. }
        position: { type: string, description: "On the first page of a list with details: the `after` from which a reader of many streams continues it." }
        next: { type: string, description: "The list is not complete: send this as `after`." }
    Attributes: { type: object, additionalProperties: true, description: "Up to 4,096 bytes, nested at most 16 deep." }
    NewTimer:
      type: object
      description: Has exactly one of `after_ms`, `at` and `idle_ms`. A stream has up to 16, with 4,096 bytes in all.
      additionalProperties: false
      properties:
        after_ms: { type: integer, format: int64, minimum: 0, description: Fires after this time. }
        at: { type: string, format: date-time, description: "Fires at this time, or at once if it has passed." }
        idle_ms:
          type: integer
          format: int64
          minimum: 100
          description: Fires after this time without an append or a renewal.
        data: { description: "What it appends: one message in a JSON stream, otherwise a string that is not empty." }
        attributes: { type: object, additionalProperties: true, description: A merge patch for the attributes. }
        close: { type: boolean, description: Closes the stream. }
        while:
          type: object
          additionalProperties: true
          description: The timer is cancelled as soon as the attributes lack these values. `null` means absent.
        key: { type: string, minLength: 1, maxLength: 2048, description: The same as the parameter. }
    TimerList:
      type: object
      required: [now, timers]
      properties:
        now: { type: string, format: date-time, description: The time of the clock that fires the timers. }
        ahead_ms: { type: integer, description: How far commit times are ahead of `now`. Only after a wrong clock. }
        timers:
          type: array
          items:
            type: object
            required: [id, due_at]
            properties:
              id: { type: string }
              due_at: { type: string, format: date-time }
              idle_ms: { type: integer, format: int64 }
              data: { description: As it was set. }
              attributes: { $ref: "#/components/schemas/Attributes" }
              close: { type: boolean }
              while: { $ref: "#/components/schemas/Attributes" }
        incomplete: { type: string, description: The id of the last timer that skipped a patch that no longer fitted. }
    DeletedList:
      type: object
      required: [bucket, streams]
      properties:
        bucket: { type: string }
        streams:
          type: array
          items:
            type: object
            required: [name, id, content_type, bytes, deleted_at, kept_until]
            properties:
              name: { type: string }
              id: { type: string, description: Tells apart the soft-deleted streams of one name. }
              content_type: { type: string }
              bytes: { type: integer }
              deleted_at: { type: string, format: date-time }
              kept_until: { type: string, format: date-time }
        next: { type: string, description: "More streams follow: send this as `after`." }
    Erasure:
      type: object
      required: [id, status, requested_at, deadline]
      properties:
        id: { type: string }
        status: { enum: [pending, done], description: "`done`: no file of a node and no object has the data." }
        store_keeps_versions:
          const: true
          description: Only below feature level 5. The object store keeps versions of deleted objects, which have the data until the next erasure.
        requested_at: { type: string, format: date-time }
        deadline: { type: string, format: date-time }
        streams: { type: integer, description: How many streams were removed. Only in the response to the request. }
        next: { type: string, description: The `after` of the next piece. Absent if the erasure is complete. }
    ErasurePreview:
      type: object
      required: [streams]
      properties:
        streams:
          type: array
          items:
            type: object
            required: [name, deleted]
            properties:
              name: { type: string }
              deleted: { type: boolean }
              bucket: { type: string, description: Only for a fork in another bucket. }
        next: { type: string, description: The `after` of the next page. Absent at the end. }
    NewSubscription:
      description: Needs `pattern`, `streams` or both; `wake_stream` or `webhook`, depending on the type.
      type: object
      required: [type]
      properties:
        type: { enum: [pull-wake, webhook] }
        pattern: { type: string, description: "`*` is one segment of a name, `**` any number of them.", examples: [runs/*] }
        streams: { type: array, items: { type: string } }
        wake_stream: { type: string, description: The JSON stream that receives an event for each wake. }
        webhook:
          type: object
          required: [url]
          properties:
            url: { type: string, format: uri }
            authorization: { type: string, maxLength: 8192, description: The header `Authorization` for the receiver. No response has it. }
        lease_ttl_ms: { type: integer, minimum: 1000, maximum: 600000, default: 30000 }
        leases: { enum: [subscription, stream], default: subscription, description: What a lease is for. }
        description: { type: string, maxLength: 4096 }
        pending_only: { type: boolean, default: false, description: Webhooks list only streams with work. }
        from:
          enum: [now, start, ask]
          default: now
          description: Where work begins in the streams that exist. With `ask`, a new subscription is refused if they have events.
        keep_pauses: { type: boolean, default: false, description: An existing subscription does not retry at once. }
        dead_letter: &dead-letter
          description: The JSON stream that takes a message after so many leases without progress.
          type: object
          required: [stream]
          properties:
            stream: { type: string }
            max_attempts: { type: integer, minimum: 1, maximum: 1000, default: 5 }
    Subscription:
      type: object
      required: [id, subscription_id, type, lease_ttl_ms, status, generation]
      properties:
        id: { type: string }
        subscription_id: { type: string, description: The same as `id`. }
        type: { enum: [pull-wake, webhook, unknown], description: "`unknown` in a list, if the object store has lost the subscription." }
        pattern: { type: string }
        streams:
          description: The linked streams, without finished ones of the pattern. Absent in lists.
          type: array
          items:
            type: object
            required: [path, link_type, acked_offset]
            properties:
              path: { type: string }
              link_type: { enum: [explicit, glob] }
              acked_offset: { $ref: "#/components/schemas/Offset" }
              holder: { type: string, description: The worker that has the lease of this stream. }
              attempts: { type: integer, description: How often its next message has failed. }
              retry_at: { type: integer, description: "When its backoff ends, in milliseconds since 1970." }
              reason: { type: string, description: Why its last attempt has failed. }
        webhook:
          type: object
          required: [url]
          properties:
            url: { type: string }
            has_authorization: { type: boolean }
            signing: { type: object, properties: { alg: { type: string }, kid: { type: string }, jwks_url: { type: string } } }
        wake_stream: { type: string }
        lease_ttl_ms: { type: integer }
        created_at: { type: string, format: date-time, description: Absent only if the `type` is `unknown`. }
        status: { enum: [active, failed], description: "`failed` while wakes cannot be delivered, or workers make no progress." }
        failure: { type: string, description: Why the status is `failed`. }
        wakes_without_progress: { type: integer, description: Leases in a row that ended without an acknowledgement. }
        pending_only: { type: boolean, description: Webhooks list only streams with work. }
        dead_letter: *dead-letter
        generation: { type: integer, description: The number of wakes. }
        holder: { type: string, description: The worker that has the lease. }
        leases: { enum: [stream], description: Each stream has a lease of its own. }
        leased_streams: { type: integer, description: How many have one now. }
        from: { enum: [start] }
        backlog:
          type: object
          description: Absent in lists, and with the parameter `stream`.
          required: [streams, age_seconds]
          properties:
            streams: { type: integer, description: "Pending streams, also leased and paused ones." }
            age_seconds: { type: integer, description: Of the oldest unhandled event. }
            is_estimate: { type: boolean }
        has_backlog: { type: boolean, description: More streams may have work than are listed. }
        omits_idle: { type: boolean, description: The list leaves out open streams without work. }
        retrying_streams: { type: integer, description: Streams whose next message has failed. }
        retry_reason: { type: string, description: Why the stream with the most attempts has failed. }
        dead_letters:
          description: Those that were not replayed. Only in the response to `GET`, and absent if their stream cannot be read.
          type: object
          required: [count]
          properties:
            count: { type: integer }
            is_partial: { type: boolean, description: There may be more. The next request counts on. }
            last: { type: object, required: [stream], properties: { stream: { type: string }, reason: { type: string } } }
        replaying: { type: integer, description: Dead letters that wait to be handled again. }
        missed:
          type: object
          description: Work that has expired or was trimmed before a worker handled it.
          required: [count]
          properties:
            count: { type: integer }
            last:
              type: object
              required: [stream, reason]
              properties:
                stream: { type: string }
                reason: { enum: [expired, trimmed] }
        description: { type: string }
    SubscriptionList:
      type: object
      required: [subscriptions]
      properties:
        subscriptions: { type: array, items: { $ref: "#/components/schemas/Subscription" } }
        next: { type: string, description: There are more subscriptions after this id. }
    Claim:
      type: object
      required: [wake_id, generation, token, streams, lease_ttl_ms]
      properties:
        wake_id: { type: string }
        generation: { type: integer }
        token: { type: string, description: The lease token for acknowledgements and the release. }
        ts: { type: integer, description: "When the wake began, in milliseconds since 1970." }
        lease_ttl_ms: { type: integer }
        leases: { enum: [stream], description: The lease is for the one stream in `streams`. }
        further: { type: array, items: { type: object }, description: "The leases of further streams, each in this form." }
        streams:
          type: array
          items:
            type: object
            required: [path, link_type, acked_offset, tail_offset, has_pending]
            properties:
              path: { type: string }
              link_type: { enum: [explicit, glob] }
              acked_offset: { $ref: "#/components/schemas/Offset" }
              tail_offset: { $ref: "#/components/schemas/Offset" }
              has_pending: { type: boolean }
              attempt: { type: integer, description: "With `pending_only`: the number of this attempt on the first message." }
              reason: { type: string, description: "With `pending_only`: why the attempt before has failed." }
              producer_id: { type: string, description: "With `pending_only`: for output, with the generation as its epoch." }
    Renewal:
      allOf: [{ $ref: "#/components/schemas/Acknowledgement" }]
      type: object
      required: [token]
      properties:
        token: { type: string, description: The lease token of the claim. }
        stopped: { type: boolean, default: false, description: "With `done`: unfinished streams get no attempt." }
        failed:
          description: "With `done`: the streams whose next messages have failed."
          type: array
          items:
            type: object
            required: [stream]
            properties:
              stream: { type: string }
              retry_after_ms: { type: integer, minimum: 0, maximum: 86400000 }
              reason: { type: string, description: Why it has failed. It is cut to 256 bytes. }
    Acknowledgement:
      type: object
      required: [wake_id, generation]
      properties:
        wake_id: { type: string }
        generation: { type: integer }
        acks:
          description: How far streams were processed. All are accepted, or none.
          type: array
          items:
            type: object
            required: [stream, offset]
            properties:
              stream: { type: string }
              offset: { $ref: "#/components/schemas/Offset" }
        done: { type: boolean, default: false, description: Ends the lease. }
    SnapshotList:
      type: object
      required: [snapshots]
      properties:
        snapshots:
          description: Those from which clients can continue, oldest first.
          type: array
          items:
            type: object
            required: [offset, time, content_type, bytes, etag]
            properties:
              offset: { $ref: "#/components/schemas/Offset" }
              time: { type: string, format: date-time, description: When it was uploaded. }
              content_type: { type: string }
              bytes: { type: integer }
              etag: { type: string }
    Fold:
      type: object
      required: [name, prefix, version]
      properties:
        name: { type: string }
        prefix: { type: [string, "null"], description: The names of its streams begin with this. Null for an opt-in fold. }
        version: { type: string, description: "The text of a built-in fold, or the SHA-256 of a WASM module." }
        skipRefused: { type: boolean, description: Present if the fold skips the events that it refuses. }
    FoldList:
      type: object
      required: [folds]
      properties:
        folds: { type: array, items: { $ref: "#/components/schemas/Fold" } }
    Bootstrap:
      type: object
      required: [snapshot, stream]
      properties:
        snapshot:
          description: Null if there is none.
          type: [object, "null"]
          required: [offset, content_type]
          properties:
            offset: { $ref: "#/components/schemas/Offset" }
            content_type: { type: string }
            data: { description: "The value of JSON, or text." }
            joined: { type: string, description: "Of a match in a streamed text, the text around it." }
            base64: { type: string, description: Content of any other type. }
        stream:
          description: Everything after the snapshot.
          type: object
          required: [content_type, next]
          properties:
            content_type: { type: string }
            next: { $ref: "#/components/schemas/Offset" }
            closed: { type: boolean, description: Absent if the stream is open. }
            data: { description: "The messages of a JSON stream, or text." }
            base64: { type: string, description: Content of any other type. }
    Error:
      type: object
      required: [error]
      properties:
        error:
          type: object
          required: [code, message, retry]
          properties:
            code: { type: string, description: "For programs; never changes.", examples: [stream_not_found] }
            message: { type: string, description: For people. }
            retry:
              description: Whether the same request can succeed later. `if_idempotent` means that it may have been applied.
              enum: ["no", later, if_idempotent]
            current_holder: { type: string, description: The worker that has the lease of a subscription. }
            generation: { type: integer, description: The generation of its wake. }
            forks: { type: array, items: { type: string }, description: "Forks that keep streams from being erased, as `bucket/stream`." }
            namesake: { type: string, description: "The stream that the reader of a missing one may mean, as `bucket/stream`." }
            earliest_offset: { $ref: "#/components/schemas/Offset" }
            snapshot_offset: { $ref: "#/components/schemas/Offset" }
