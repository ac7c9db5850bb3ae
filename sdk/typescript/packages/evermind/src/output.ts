/** Control characters except the newline, and characters that are invisible or change the direction of text. */
const UNSAFE = /(?!\n)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** Replaces control and invisible characters with `\uXXXX`, for a terminal. JSON stays valid. */
export function escape(text: string): string {
  const unit = (half: string) => `\\u${half.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return text.replace(UNSAFE, (found) => found.split('').map(unit).join(''));
}

/** Writes a message to stderr. Further lines are indented, so that they cannot be mistaken for another message. */
export function say(message: string): void {
  process.stderr.write(`${escape(message).replaceAll('\n', '\n  ')}\n`);
}

/** Writes to stdout, and resolves when the text is written. Rejects if the reader is gone (`| head`). */
export function write(text: string): Promise<void> {
  return new Promise((resolve, reject) => {
    process.stdout.write(escape(text), (error) => {
      if (error) reject(new Error(`cannot write to stdout: ${error.message}`));
      else resolve();
    });
  });
}

/** Ignores write errors on stdout and stderr, such as a closed pipe or a full disk. */
export function ignoreErrors(): void {
  for (const stream of [process.stderr, process.stdout]) stream.on('error', () => undefined);
}

/** Writes a JSON value, or the server's JSON text, as one line. */
export function writeJson(value: unknown): Promise<void> {
  return write(`${typeof value === 'string' ? value.trimEnd() : JSON.stringify(value)}\n`);
}
