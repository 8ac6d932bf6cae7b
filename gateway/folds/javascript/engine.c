// Runs a fold in JavaScript: QuickJS behind the interface of WASM modules. `ursula fold` writes the script into this module.

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "quickjs.h"

#define EXPORT(name) __attribute__((export_name(#name)))

/// The script and a zero follow the first line. Not static, so that the compiler does not assume what it contains.
char ursula_script[256 << 10] = "URSULA-FOLD-SCRIPT\n";

/// Tells `ursula fold` from which sources the engine was built.
__attribute__((used)) const char ursula_engine[] = "URSULA-FOLD-ENGINE " SOURCES;

enum {
  /// Less than the stack that `build` reserves, so that a script gets an exception before the module crashes.
  STACK_BYTES_MAX = 896 << 10,
  LOG_BYTES_MAX = 64 << 10,
  SAVE_REFUSED = -2,
};

static JSContext *context;
static JSValue reduce;
/// Whether the first parameter of `reduce` has a default, so that the function never sees `undefined`.
static bool has_default;
/// What `reduce` returned last. `null` and `undefined` are the same, so that a saved state means what it meant before.
static JSValue state;
/// The memory that `alloc` returned last.
static char *input;

#include "save.c"

/// What the script wrote to the console. It is collected during the start, and after the first call of `log`.
static Buffer logged;
static bool is_logging;

void __wasm_call_ctors(void);

/// Bytes for the server: their position in the upper half, and their length in the lower half.
static uint64_t place(const char *bytes, size_t length) { return (uint64_t)(uintptr_t)bytes << 32 | length; }

static void keep(JSValue next) {
  JS_FreeValue(context, state);
  state = JS_IsNull(next) ? JS_UNDEFINED : next;
}

/// Runs the pending jobs. Returns the result of a promise, and any other value as it is.
static JSValue settled(JSValue value) {
  if (JS_IsException(value)) return value;
  JSContext *failed;
  for (int ran; (ran = JS_ExecutePendingJob(JS_GetRuntime(context), &failed));)
    if (ran < 0) return JS_EXCEPTION;
  if (!JS_IsPromise(value)) return value;
  JSPromiseStateEnum outcome = JS_PromiseState(context, value);
  if (outcome == JS_PROMISE_PENDING) return JS_ThrowTypeError(context, "the script awaits a promise that is never settled");
  JSValue result = JS_PromiseResult(context, value);
  JS_FreeValue(context, value);
  return outcome == JS_PROMISE_REJECTED ? JS_Throw(context, result) : result;
}

/// `console.log` and its relatives.
static JSValue print(JSContext *_, JSValueConst console, int count, JSValueConst *values) {
  for (int i = 0; is_logging && i < count && logged.length < LOG_BYTES_MAX; i++) {
    bool is_data = JS_IsObject(values[i]) && !JS_IsError(values[i]);
    JSValue json = is_data ? JS_JSONStringify(context, values[i], JS_UNDEFINED, JS_UNDEFINED) : JS_UNDEFINED;
    size_t length;
    const char *text = JS_ToCStringLen(context, &length, JS_IsString(json) ? json : values[i]);
    if (text) append(&logged, text, length < LOG_BYTES_MAX ? length : LOG_BYTES_MAX);
    append(&logged, i + 1 < count ? " " : "\n", 1);
    JS_FreeCString(context, text);
    JS_FreeValue(context, json);
    // A value that cannot be shown must not change the result.
    JS_FreeValue(context, JS_GetException(context));
  }
  return JS_UNDEFINED;
}

static void define_console(void) {
  static const char *const names[] = {"log", "info", "warn", "error", "debug", "trace", "dir", "table"};
  JSValue console = JS_NewObject(context), global = JS_GetGlobalObject(context);
  for (size_t i = 0; i < sizeof names / sizeof *names; i++)
    JS_SetPropertyStr(context, console, names[i], JS_NewCFunction(context, print, names[i], 0));
  JS_SetPropertyStr(context, global, "console", console);
  JS_FreeValue(context, global);
}

static JSValue compile(const char *code) {
  return JS_Eval(context, code, strlen(code), "fold.js", JS_EVAL_TYPE_MODULE | JS_EVAL_FLAG_COMPILE_ONLY);
}

/// Evaluates the script as a module, and returns its function `reduce`, which it need not export.
static JSValue find(const char *script) {
  static const char export[] = "\nexport { reduce as ursula_reduce }";
  char *code = malloc(strlen(script) + sizeof export);
  if (!code) abort();
  JSValue module = compile(strcat(strcpy(code, script), export));
  free(code);
  if (JS_IsException(module)) {
    // The error must not be about the added line.
    JS_FreeValue(context, JS_GetException(context));
    if (JS_IsException(compile(script))) return JS_EXCEPTION;
    return JS_ThrowSyntaxError(context, "the script does not define the function reduce(state, event)");
  }
  JSModuleDef *definition = JS_VALUE_GET_PTR(module);
  if (JS_IsException(settled(JS_EvalFunction(context, module)))) return JS_EXCEPTION;
  JSValue exports = JS_GetModuleNamespace(context, definition);
  JSValue found = JS_GetPropertyStr(context, exports, "ursula_reduce");
  JS_FreeValue(context, exports);
  return JS_IsFunction(context, found) ? found : JS_ThrowTypeError(context, "reduce is not a function");
}

/// Evaluates the script.
EXPORT(start) int32_t start(void) {
  __wasm_call_ctors();
  JSRuntime *runtime = JS_NewRuntime();
  context = runtime ? JS_NewContext(runtime) : NULL;
  if (!context) abort();
  JS_SetMaxStackSize(runtime, STACK_BYTES_MAX);
  define_console();
  state = JS_UNDEFINED;
  is_logging = true;
  reduce = find(strchr(ursula_script, '\n') + 1);
  is_logging = false;
  int64_t parameters;
  if (JS_IsException(reduce) || JS_GetLength(context, reduce, &parameters)) return 1;
  has_default = parameters == 0;
  return 0;
}

/// Asks for arrays of events also from streams of NDJSON.
EXPORT(reads_json) void reads_json(void) {}

/// Makes room for a page or a state, and a zero after it.
EXPORT(alloc) char *allocate(int32_t length) {
  free(input);
  free(output.bytes);
  output = (Buffer){0};
  input = malloc((size_t)length + 1);
  if (!input) abort();
  return input;
}

/// Folds a page: a JSON array of events.
EXPORT(fold) int32_t fold(char *page, int32_t length) {
  page[length] = 0;
  JSValue events = JS_ParseJSON(context, page, length, "the page");
  if (JS_IsException(events)) return 1;
  int64_t count = 0;
  JS_GetLength(context, events, &count);
  for (int64_t i = 0; i < count; i++) {
    JSValue arguments[] = {state, JS_GetPropertyInt64(context, events, i)};
    JSValue next = settled(JS_Call(context, reduce, JS_UNDEFINED, 2, arguments));
    JS_FreeValue(context, arguments[1]);
    if (JS_IsException(next)) return 1;
    // A function without a default may return the state as it got it.
    if (JS_IsUndefined(next) && (has_default || !JS_IsUndefined(state))) {
      JS_ThrowTypeError(context, "reduce returned nothing: return the state, or null to clear it");
      return 1;
    }
    keep(next);
  }
  JS_FreeValue(context, events);
  return 0;
}

/// The state as JSON.
EXPORT(save) uint64_t save(void) { return write_state(state) ? place(output.bytes, output.length) : (uint64_t)SAVE_REFUSED; }

/// Replaces the state by a saved one.
EXPORT(load) int32_t load(char *saved, int32_t length) {
  saved[length] = 0;
  // JSON has no cycles, so the garbage collector would find nothing.
  JSRuntime *runtime = JS_GetRuntime(context);
  size_t threshold = JS_GetGCThreshold(runtime);
  JS_SetGCThreshold(runtime, SIZE_MAX);
  JSValue loaded = JS_ParseJSON(context, saved, length, "the state");
  JS_SetGCThreshold(runtime, threshold);
  free(input);
  input = NULL;
  if (JS_IsException(loaded)) return 1;
  keep(loaded);
  return 0;
}

/// Why a function failed, and where.
EXPORT(error) uint64_t error(void) {
  static char message[512];
  JSValue exception = JS_GetException(context);
  JSValue stack = JS_IsObject(exception) ? JS_GetPropertyStr(context, exception, "stack") : JS_UNDEFINED;
  const char *reason = JS_ToCString(context, exception);
  // QuickJS reports the end of the script as an empty token.
  if (reason && !strcmp(reason, "SyntaxError: unexpected token in expression: ''")) reason = "SyntaxError: unexpected end of the script";
  const char *frame = (JS_IsString(stack) ? JS_ToCString(context, stack) : NULL) ?: "";
  // The first line in the script, such as "    at reduce (fold.js:3:5)".
  for (const char *at = strstr(frame, "fold.js"); at && at > frame; at--)
    if (at[-1] == '\n') frame = at;
  frame += strspn(frame, " ");
  int length = (int)strcspn(frame, "\n");
  snprintf(message, sizeof message, "%s%s%.*s", reason ?: "failed", length ? ", " : "", length, frame);
  return place(message, strlen(message));
}

/// What the script has written to the console. Only `ursula fold test` asks for it.
EXPORT(log) uint64_t read_log(void) {
  is_logging = true;
  return place(logged.bytes, logged.length);
}

// What the C library would import. A fold has no clock, files or randomness, so that it always gives the same result.
#define SYSTEM(name, ...) int32_t __imported_wasi_snapshot_preview1_##name(__VA_ARGS__)
enum { BAD_FILE = 8 };
SYSTEM(clock_time_get, int32_t clock, int64_t precision, uint64_t *time) { return *time = 0, 0; }
SYSTEM(fd_close, int32_t file) { return BAD_FILE; }
SYSTEM(fd_fdstat_get, int32_t file, void *status) { return BAD_FILE; }
SYSTEM(fd_seek, int32_t file, int64_t offset, int32_t whence, void *position) { return BAD_FILE; }
SYSTEM(fd_write, int32_t file, void *data, int32_t count, void *written) { return BAD_FILE; }
SYSTEM(random_get, void *bytes, int32_t length) { return memset(bytes, 0, length), 0; }
