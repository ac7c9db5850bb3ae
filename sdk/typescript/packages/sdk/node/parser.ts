/** The largest response in bytes. The body of a larger response is discarded. */
const RESPONSE_MAX = 8 * 1024 * 1024;
/** The largest header section, and the longest line of a chunked body, in bytes. */
const HEAD_MAX = 64 * 1024;

/** The syntax element that follows the body bytes which are still expected. */
type Next = 'head' | 'chunk size' | 'chunk end' | 'trailer' | 'nothing';

/** Parses one HTTP/1.1 response (RFC 9112) as its bytes arrive. Rejects ambiguous framing. */
export class Parser {
  status = 0;
  /** The headers by their names in lower case. Repeated headers are joined with commas. */
  readonly headers = new Map<string, string>();
  /** False if the connection must not carry another request. */
  isReusable = true;
  #next: Next = 'head';
  /** The number of body bytes that are still expected, or Infinity if the connection's end counts. */
  #expected = 0;
  #received = 0;
  /** The start of an incomplete syntax element. */
  #partial: Buffer | undefined;
  #body: Buffer[] = [];

  get text(): string {
    return Buffer.concat(this.#body).toString();
  }

  /** True if the end of the connection completes the response. */
  get endsWithConnection(): boolean {
    return this.#expected === Infinity;
  }

  /** Takes the next bytes, and returns true if the response is complete. Throws if it is malformed. */
  push(bytes: Buffer): boolean {
    this.#received += bytes.length;
    if (this.#received > RESPONSE_MAX) {
      this.#body = [];
      this.isReusable = false;
      return true;
    }
    const input = this.#partial ? Buffer.concat([this.#partial, bytes]) : bytes;
    this.#partial = undefined;
    for (let at = 0; ;) {
      if (this.#expected > 0) {
        const part = input.subarray(at, at + this.#expected);
        this.#body.push(part);
        this.#expected -= part.length;
        at += part.length;
        if (this.#expected > 0) return false;
      }
      if (this.#next === 'nothing') {
        // Further bytes would be taken for the response to the next request.
        if (at < input.length) this.isReusable = false;
        return true;
      }
      const delimiter = this.#next === 'head' ? '\r\n\r\n' : '\r\n';
      const end = input.indexOf(delimiter, at, 'latin1');
      if (end < 0) {
        check(input.length - at <= HEAD_MAX);
        this.#partial = input.subarray(at);
        return false;
      }
      this.#next = this.#read(input.toString('latin1', at, end));
      at = end + delimiter.length;
    }
  }

  /** Reads the text of the current syntax element, and returns the next element. */
  #read(text: string): Next {
    switch (this.#next) {
      case 'head':
        return this.#readHead(text);
      case 'chunk size':
        // Section 7.1.
        check(/^[\da-f]{1,12}[ \t]*(;|$)/i.test(text));
        this.#expected = parseInt(text, 16);
        return this.#expected > 0 ? 'chunk end' : 'trailer';
      case 'chunk end':
        check(text === '');
        return 'chunk size';
      default:
        return text === '' ? 'nothing' : 'trailer';
    }
  }

  #readHead(text: string): Next {
    const [first = '', ...lines] = text.split('\r\n');
    check(/^HTTP\/1\.[01] [1-9]\d\d( |$)/.test(first));
    const status = Number(first.slice(9, 12));
    // An interim response.
    if (status < 200) return 'head';
    this.status = status;
    const { headers } = this;
    for (const line of lines) {
      const colon = line.indexOf(':');
      check(colon > 0);
      const [name, value] = [line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim()];
      const earlier = headers.get(name);
      headers.set(name, earlier === undefined ? value : `${earlier}, ${value}`);
    }
    // Section 9.3.
    this.isReusable = first[7] === '1' && !/close/i.test(headers.get('connection') ?? '');
    // Section 6.3.
    if (status === 204 || status === 304) return 'nothing';
    const [coding, length] = [headers.get('transfer-encoding'), headers.get('content-length')];
    if (coding !== undefined) {
      check(coding.toLowerCase() === 'chunked' && length === undefined);
      return 'chunk size';
    }
    if (length === undefined) this.isReusable = false;
    else check(/^\d{1,15}$/.test(length));
    this.#expected = Number(length ?? Infinity);
    return 'nothing';
  }
}

function check(isValid: boolean): void {
  if (!isValid) throw new Error('the response is not valid HTTP/1.1');
}
