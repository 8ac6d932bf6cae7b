// Writes the state of a script as JSON; engine.c includes this file. The text is that of JSON.stringify, which takes several times
// as long, loses a NaN or the contents of a Map without a sign, and does not say where a value is that it cannot write.

enum { DEPTH_MAX = 1000 };

/// A text that grows.
typedef struct {
  char *bytes;
  size_t length, capacity;
} Buffer;

/// An object or array that is being written, and its current member or element.
typedef struct {
  void *object;
  JSAtom name;
  uint32_t index;
} Level;

static Buffer output;
static Level levels[DEPTH_MAX];
static JSAtom to_json;
static JSClassID plain_object;

static void grow(Buffer *buffer, size_t more) {
  buffer->capacity = buffer->length + buffer->length / 8 + more + 4096;
  buffer->bytes = realloc(buffer->bytes, buffer->capacity);
  if (!buffer->bytes) abort();
}

static inline void append(Buffer *buffer, const char *bytes, size_t length) {
  if (buffer->capacity - buffer->length < length) grow(buffer, length);
  memcpy(buffer->bytes + buffer->length, bytes, length);
  buffer->length += length;
}

static inline void write_byte(char byte) {
  if (output.length == output.capacity) grow(&output, 1);
  output.bytes[output.length++] = byte;
}

static void write_integer(int32_t number) {
  char digits[11], *first = digits + sizeof digits;
  uint32_t rest = number < 0 ? -(uint32_t)number : number;
  do *--first = '0' + rest % 10;
  while (rest /= 10);
  if (number < 0) *--first = '-';
  append(&output, first, digits + sizeof digits - first);
}

/// Bytes that may need an escape. 0xed begins the halves of surrogate pairs, and the zero also ends a text.
static const bool is_special[256] = {[0 ... 31] = true, ['"'] = true, ['\\'] = true, [0xed] = true};

/// Writes a text of QuickJS as a string, and frees it. False if there is none.
static bool write_string(const char *text, size_t length) {
  if (!text) return false;
  write_byte('"');
  for (const unsigned char *at = (const unsigned char *)text, *end = at + length;; at++) {
    const unsigned char *plain = at;
    while (!is_special[*at]) at++;
    append(&output, (const char *)plain, at - plain);
    if (at == end) break;
    static const char named[] = "\b\t\n\f\r\"\\", letters[] = "btnfr\"\\";
    const char *name = memchr(named, *at, sizeof named - 1);
    unsigned unit = *at;
    if (name) {
      write_byte('\\');
      write_byte(letters[name - named]);
    } else if (unit == 0xed && at[1] < 0xa0) {
      write_byte(*at);
    } else {
      if (unit == 0xed) unit = 0xd000 | (at[1] & 0x3f) << 6 | (at[2] & 0x3f), at += 2;
      append(&output, "\\u", 2);
      for (int shift = 12; shift >= 0; shift -= 4) write_byte("0123456789abcdef"[unit >> shift & 15]);
    }
  }
  write_byte('"');
  JS_FreeCString(context, text);
  return true;
}

typedef enum { FAILED, WRITTEN, OMITTED } Outcome;

/// Throws an error that names the value at this depth, such as `state.users[2]`.
static Outcome refuse(int depth, const char *reason) {
  char path[120] = "state";
  for (int i = 0; i < depth; i++) {
    size_t used = strlen(path);
    if (levels[i].name) snprintf(path + used, sizeof path - used, ".%s", JS_AtomToCString(context, levels[i].name) ?: "");
    else snprintf(path + used, sizeof path - used, "[%u]", levels[i].index);
  }
  JS_ThrowTypeError(context, "the state must be JSON, but %s %s", path, reason);
  return FAILED;
}

static Outcome write_value(JSValue value, int depth);

static Outcome write_array(JSValue array, int depth) {
  int64_t length;
  if (JS_GetLength(context, array, &length)) return FAILED;
  write_byte('[');
  for (uint32_t i = 0; i < length; i++) {
    if (i) write_byte(',');
    levels[depth].index = i;
    Outcome outcome = write_value(JS_GetPropertyUint32(context, array, i), depth + 1);
    if (outcome == FAILED) return FAILED;
    if (outcome == OMITTED) append(&output, "null", 4);
  }
  write_byte(']');
  return WRITTEN;
}

static Outcome write_object(JSValue object, int depth) {
  JSPropertyEnum *names;
  uint32_t count;
  if (JS_GetOwnPropertyNames(context, &names, &count, object, JS_GPN_STRING_MASK | JS_GPN_ENUM_ONLY)) return FAILED;
  write_byte('{');
  size_t first = output.length;
  for (uint32_t i = 0; i < count; i++) {
    size_t before = output.length, length;
    if (before > first) write_byte(',');
    levels[depth].name = names[i].atom;
    const char *name = JS_AtomToCStringLen(context, &length, names[i].atom);
    if (!write_string(name, length)) return FAILED;
    write_byte(':');
    Outcome outcome = write_value(JS_GetProperty(context, object, names[i].atom), depth + 1);
    if (outcome == FAILED) return FAILED;
    if (outcome == OMITTED) output.length = before;
  }
  JS_FreePropertyEnum(context, names, count);
  write_byte('}');
  return WRITTEN;
}

/// Writes the text of a value, and frees the value.
static Outcome write_text(JSValue value) {
  if (JS_IsUndefined(value)) return OMITTED;
  size_t length;
  const char *text = JS_IsException(value) ? NULL : JS_ToCStringLen(context, &length, value);
  if (!text) return FAILED;
  append(&output, text, length);
  JS_FreeCString(context, text);
  JS_FreeValue(context, value);
  return WRITTEN;
}

/// What the method `toJSON` of a value returns, or the value.
static JSValue converted(JSValue value, int depth) {
  JSValue method = JS_GetProperty(context, value, to_json);
  if (JS_IsException(method)) return method;
  if (JS_IsFunction(context, method)) {
    const Level *level = depth ? &levels[depth - 1] : NULL;
    JSValue key = !level        ? JS_NewString(context, "")
                  : level->name ? JS_AtomToString(context, level->name)
                                : JS_ToString(context, JS_NewUint32(context, level->index));
    JSValue result = JS_Call(context, method, value, 1, &key);
    JS_FreeValue(context, key);
    JS_FreeValue(context, value);
    value = result;
  }
  JS_FreeValue(context, method);
  return value;
}

static Outcome write_nested(JSValue value, int depth) {
  bool is_array = JS_IsArray(value);
  if (!is_array && JS_GetClassID(value) != plain_object) {
    if (JS_IsMap(value) || JS_IsWeakMap(value)) return refuse(depth, "is a Map: use an object");
    if (JS_IsSet(value) || JS_IsWeakSet(value)) return refuse(depth, "is a Set: use an array or an object");
    if (JS_IsPromise(value)) return refuse(depth, "is a Promise: await it");
    return write_text(JS_JSONStringify(context, value, JS_UNDEFINED, JS_UNDEFINED));
  }
  for (int i = 0; i < depth; i++)
    if (levels[i].object == JS_VALUE_GET_PTR(value)) return refuse(depth, "is a circular reference");
  if (depth == DEPTH_MAX) return refuse(0, "has more than 1000 levels");
  levels[depth] = (Level){JS_VALUE_GET_PTR(value), JS_ATOM_NULL, 0};
  return is_array ? write_array(value, depth) : write_object(value, depth);
}

/// Writes a value, and frees it. A failure leaks memory, since the server does not use the instance again.
static Outcome write_value(JSValue value, int depth) {
  if (JS_VALUE_GET_TAG(value) == JS_TAG_INT) return write_integer(JS_VALUE_GET_INT(value)), WRITTEN;
  if (JS_IsObject(value) || JS_IsBigInt(value)) value = converted(value, depth);
  Outcome outcome = OMITTED;
  if (JS_IsString(value)) {
    size_t length;
    const char *text = JS_ToCStringLen(context, &length, value);
    outcome = write_string(text, length) ? WRITTEN : FAILED;
  } else if (JS_IsObject(value)) {
    outcome = write_nested(value, depth);
  } else if (JS_IsBigInt(value)) {
    return refuse(depth, "is a BigInt: use a number or a string");
  } else if (JS_TAG_IS_FLOAT64(JS_VALUE_GET_TAG(value)) && !isfinite(JS_VALUE_GET_FLOAT64(value))) {
    // As `null`, it would count as 0 once the state is loaded again.
    return refuse(depth, isnan(JS_VALUE_GET_FLOAT64(value)) ? "is NaN: check for missing values" : "is infinite: use null");
  } else if (!JS_IsSymbol(value)) {
    return write_text(value);
  }
  JS_FreeValue(context, value);
  return outcome;
}

/// Writes a state into `output`. False if an exception was thrown.
static bool write_state(JSValue state) {
  if (!to_json) {
    to_json = JS_NewAtom(context, "toJSON");
    JSValue object = JS_NewObject(context);
    plain_object = JS_GetClassID(object);
    JS_FreeValue(context, object);
  }
  output.length = 0;
  Outcome outcome = write_value(JS_IsUndefined(state) ? JS_NULL : JS_DupValue(context, state), 0);
  if (outcome == OMITTED) outcome = refuse(0, JS_IsFunction(context, state) ? "is a function" : "has no value in JSON");
  return outcome == WRITTEN;
}
