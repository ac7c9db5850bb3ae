/** The largest head, chunk header or trailer line, and the largest response, in bytes. */
const HEAD_MAX = 64 * 1024;
const RESPONSE_MAX = 8 * 1024 * 1024;

const STATUS_LINE = /^HTTP\/1\.[01] [1-5]\d\d[ \r]/;
/** Stricter than `trim`, which also removes characters that other parsers keep. */
const CHUNKED = /\r\ntransfer-encoding:[ \t]*chunked *\r\n(?![ \t])/i;
const CHUNK_HEADER = /^[\da-f]{1,8}[ \t]*(;|$)/i;

type State = 'head' | 'body' | 'untilClose' | 'chunkHeader' | 'chunk' | 'chunkEnd' | 'trailer' | 'complete';

/**
 * Parses one HTTP/1.1 response (RFC 9112). The input is Latin-1, so that a character is a byte.
 * Errors never quote the input, which may repeat a secret of the request.
 */
export class ResponseParser {
  status = 0;
  /** True if the connection can carry another request after the complete response. */
  isReusable = false;
  #state: State = 'head';
  #input = '';
  #receivedBytes = 0;
  #head = '';
  #lowerCaseHead = '';
  #body = '';
  /** The rest of the body or of the current chunk. */
  #missingBytes = 0;

  /** True once the head of the final response has arrived. */
  get hasHead(): boolean {
    return this.#state !== 'head';
  }

  /** The body, decoded as UTF-8. Empty if the response was too large. */
  get text(): string {
    return /[\x80-\xff]/.test(this.#body) ? Buffer.from(this.#body, 'latin1').toString() : this.#body;
  }

  /** True if the end of the connection completes the response. */
  get endsAtClose(): boolean {
    return this.#state === 'untilClose';
  }

  /** Returns the values of a header, whose name is in lower case, separated by commas. */
  header(name: string): string | undefined {
    const label = `\r\n${name}:`;
    let values: string | undefined;
    for (let start = this.#lowerCaseHead.indexOf(label); start >= 0;) {
      const end = this.#head.indexOf('\r\n', start + 2);
      const value = this.#head.slice(start + label.length, end).trim();
      values = values === undefined ? value : `${values}, ${value}`;
      start = this.#lowerCaseHead.indexOf(label, end);
    }
    return values;
  }

  /** Consumes bytes, and returns true if the response is complete. Throws if it is malformed. */
  push(bytes: string): boolean {
    this.#receivedBytes += bytes.length;
    if (this.#receivedBytes > RESPONSE_MAX) {
      this.#body = '';
      this.isReusable = false;
      return true;
    }
    this.#input += bytes;
    for (let next = this.#step(); next; next = this.#step()) this.#state = next;
    if (this.#state !== 'complete') return false;
    // Surplus bytes must not become the response to the next request.
    if (this.#input) this.isReusable = false;
    return true;
  }

  /** Returns the next state, or undefined if there is none without more input. */
  #step(): State | undefined {
    switch (this.#state) {
      case 'head': {
        const head = this.#takeUntil('\r\n\r\n');
        return head === undefined ? undefined : this.#parseHead(`${head}\r\n`);
      }
      case 'body':
      case 'untilClose':
        return this.#takeBody() ? 'complete' : undefined;
      case 'chunk':
        return this.#takeBody() ? 'chunkEnd' : undefined;
      case 'complete':
        return undefined;
      default: {
        const line = this.#takeUntil('\r\n');
        return line === undefined ? undefined : this.#parseChunkLine(line);
      }
    }
  }

  /** Determines the length of the body: RFC 9112, section 6.3. */
  #parseHead(head: string): State {
    if (!STATUS_LINE.test(head)) throw malformed('status line');
    if (/\r[^\n]|[^\r]\n/.test(head)) throw malformed('line break');
    this.status = Number(head.slice(9, 12));
    // The client never asks for another protocol.
    if (this.status === 101) throw malformed('status');
    if (this.status < 200) return 'head';
    this.#head = head;
    this.#lowerCaseHead = head.toLowerCase();
    this.isReusable = head.startsWith('HTTP/1.1') && !/\bclose\b/i.test(this.header('connection') ?? '');
    if (this.status === 204 || this.status === 304) return 'complete';

    const encoding = this.header('transfer-encoding');
    const length = this.header('content-length');
    if (encoding !== undefined) {
      const isChunked = encoding.toLowerCase() === 'chunked' && CHUNKED.test(head);
      if (!isChunked || length !== undefined) throw malformed('Transfer-Encoding');
      return 'chunkHeader';
    }
    if (length === undefined) {
      this.isReusable = false;
      this.#missingBytes = RESPONSE_MAX;
      return 'untilClose';
    }
    if (!/^\d{1,15}$/.test(length)) throw malformed('Content-Length');
    this.#missingBytes = Number(length);
    return 'body';
  }

  /** Parses a line of the chunked coding: RFC 9112, section 7.1. */
  #parseChunkLine(line: string): State {
    if (this.#state === 'trailer') return line ? 'trailer' : 'complete';
    if (this.#state === 'chunkEnd') {
      if (line) throw malformed('chunk');
      return 'chunkHeader';
    }
    if (!CHUNK_HEADER.test(line)) throw malformed('chunk size');
    this.#missingBytes = parseInt(line, 16);
    return this.#missingBytes > 0 ? 'chunk' : 'trailer';
  }

  #takeUntil(delimiter: string): string | undefined {
    const input = this.#input;
    const end = input.indexOf(delimiter);
    if ((end < 0 ? input.length : end) > HEAD_MAX) throw malformed('header size');
    if (end < 0) return undefined;
    this.#input = input.slice(end + delimiter.length);
    return input.slice(0, end);
  }

  /** Moves input to the body, and returns true if no more is missing. */
  #takeBody(): boolean {
    const part = this.#input.slice(0, this.#missingBytes);
    this.#input = this.#input.slice(part.length);
    this.#body += part;
    this.#missingBytes -= part.length;
    return this.#missingBytes === 0;
  }
}

function malformed(part: string): Error {
  return new Error(`the HTTP response has an invalid ${part}`);
}
