/** Writes the fields of a frame, in the order of docs/reference/wire.md. */
export class FrameWriter {
  readonly #bytes: Uint8Array<ArrayBuffer>;
  readonly #view: DataView;
  #length = 0;

  /** `capacity` is at least the length of the frame. */
  constructor(capacity: number) {
    this.#bytes = new Uint8Array(capacity);
    this.#view = new DataView(this.#bytes.buffer);
  }

  u8(value: number): this {
    this.#view.setUint8(this.#length, value);
    this.#length += 1;
    return this;
  }

  u32(value: number): this {
    this.#view.setUint32(this.#length, value);
    this.#length += 4;
    return this;
  }

  u64(value: bigint | number): this {
    this.#view.setBigUint64(this.#length, BigInt(value));
    this.#length += 8;
    return this;
  }

  bytes(bytes: Uint8Array): this {
    this.#bytes.set(bytes, this.#length);
    this.#length += bytes.length;
    return this;
  }

  /** Writes a name, which needs a capacity of {@link nameCapacity}. */
  name(name: string): this {
    const { written } = ENCODER.encodeInto(name, this.#bytes.subarray(this.#length + 1));
    this.u8(written);
    this.#length += written;
    return this;
  }

  /** Returns the frame. */
  finish(): Uint8Array<ArrayBuffer> {
    return this.#bytes.subarray(0, this.#length);
  }
}

/** Returns at least the bytes of a name. */
export const nameCapacity = (name: string): number => 3 * name.length;

const ENCODER = new TextEncoder();
