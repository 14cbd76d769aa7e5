// What the scenarios do with conns and with the driver, in Node.js and in a browser.

export const SCENARIO_TIMEOUT_MS = 20_000;

/** The program sets these: `print(line)`, `control(request)`, `start(setup)` and `dial(port, options)`. */
export const platform = {};
/** The conns of the current scenario. */
const conns = [];

export const log = (...parts) => platform.print(parts.join(" "));
/** Sends a request to the driver, and returns the port of the server. */
export const control = (request) => platform.control(request);
export const start = (setup) => platform.start(setup);

/** Prints the name of a scenario, and its error if it fails or exceeds its deadline. */
export async function run(name, scenario) {
  log("#", name.replace(/[A-Z]/g, " $&").toLowerCase());
  let timer;
  const deadline = new Promise((_, reject) => {
    timer = setTimeout(reject, SCENARIO_TIMEOUT_MS, new Error("deadline exceeded"));
  });
  await Promise.race([scenario(), deadline]).catch((error) => log("failed:", describe(error)));
  clearTimeout(timer);
  await Promise.all(conns.splice(0).map((conn) => conn.close()));
}

export async function connect(port, options) {
  const conn = await platform.dial(port, { reconnect: false, timeout: 2 * SCENARIO_TIMEOUT_MS, ...options });
  conns.push(conn);
  return conn;
}

/** Connects and makes a request. Returns "works", or the error. */
export async function attempt(port, options) {
  try {
    const conn = await connect(port, options);
    await respond(conn, "check", "");
    return await request(conn, "check", "works");
  } catch (error) {
    return describe(error);
  }
}

/** Joins a group at the subject that not all users may have. Returns "allowed", or the error of the subscription. */
export async function secretSubscription(port, options) {
  const conn = await connect(port, options);
  let result = "allowed";
  const callback = (error) => {
    result = describe(error);
  };
  conn.subscribe("secret", { queue: "workers", callback });
  await conn.flush();
  return result;
}

export async function subscribe(conn, subject, options) {
  const messages = [];
  let wake = () => {};
  const callback = (_, message) => {
    messages.push(message);
    wake();
  };
  const subscription = conn.subscribe(subject, { ...options, callback });
  await conn.flush();
  /** Waits for `count` messages. Returns them, and any surplus that arrives within a round trip. */
  const received = async (count) => {
    while (messages.length < count) {
      await new Promise((resolve) => {
        wake = resolve;
      });
    }
    await conn.flush();
    return messages;
  };
  return { subscription, messages, received };
}

export async function respond(conn, subject, prefix) {
  conn.subscribe(subject, { callback: (_, message) => message.respond(prefix + message.string()) });
  await conn.flush();
}

/** Returns the reply, or the error. */
export async function request(conn, subject, payload) {
  try {
    return (await conn.request(subject, payload, { timeout: SCENARIO_TIMEOUT_MS })).string();
  } catch (error) {
    return describe(error);
  }
}

export async function status(conn, type) {
  for await (const event of conn.status()) if (event.type === type) return;
  throw new Error(`closed without the status ${type}`);
}

export const describe = (error) => `${error?.name}: ${error?.message}`;
export const range = (length) => Array.from({ length }, (_, index) => index);
export const texts = (messages) => messages.map((message) => message.string()).join(" ");
