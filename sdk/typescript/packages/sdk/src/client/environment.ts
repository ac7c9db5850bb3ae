/** The subset of Node's `process` that is used. Deno and Bun have it too. */
interface Process {
  readonly pid?: number;
  readonly env?: Record<string, string | undefined>;
  readonly emitWarning?: (message: string, type: string) => void;
  readonly getBuiltinModule?: (name: string) => unknown;
}

/** The subset of `node:os` that is used. */
interface Os {
  readonly hostname?: () => string;
  readonly userInfo?: () => { username: string };
}

/** The longest owner label that the server allows, in bytes. */
const OWNER_MAX = 128;

const host = globalThis as { process?: Process };

/** Returns a built-in module of Node without importing it, or undefined in other runtimes. */
export function builtin(name: string): unknown {
  return host.process?.getBuiltinModule?.(name);
}

/** Returns true in Cloudflare Workers, where requests and timers end with the event that started them. */
export function isWorkerd(): boolean {
  return 'WebSocketPair' in globalThis;
}

/** Returns an environment variable, or undefined if it is unset, blank or inaccessible. */
export function variable(name: string): string | undefined {
  try {
    const value = host.process?.env?.[name]?.trim();
    return value === '' ? undefined : value;
  } catch {
    // Deno without `--allow-env`.
    return undefined;
  }
}

/** Logs a process warning of the type `EvermindWarning`, or else to the console. */
export function warn(text: string): void {
  // The text may quote a response, which must not forge lines of the log.
  const message = text.replace(/\p{Cc}/gu, ' ');
  try {
    if (host.process?.emitWarning) host.process.emitWarning(message, 'EvermindWarning');
    else console.warn(`evermind: ${message}`);
  } catch {
    // Some edge runtimes have functions that only throw. A warning must not fail a call.
  }
}

/** Returns `user@host:pid`, or undefined if the host is unknown or the server would reject it. */
export function defaultOwner(): string | undefined {
  // Deno would ask for a permission.
  if ('Deno' in globalThis) return undefined;
  const os = builtin('node:os') as Os | undefined;
  const name = os?.hostname?.();
  if (!name) return undefined;
  const user = variable('USER') ?? variable('USERNAME') ?? accountName(os);
  const owner = `${user ? `${user}@` : ''}${name}:${host.process?.pid ?? 0}`;
  return owner.length <= OWNER_MAX && /^[ -~]+$/.test(owner) ? owner : undefined;
}

/** Returns the name of the process's account. Cron and containers often set no `USER`. */
function accountName(os: Os | undefined): string | undefined {
  try {
    return os?.userInfo?.().username;
  } catch {
    // The user id has no entry in /etc/passwd.
    return undefined;
  }
}
