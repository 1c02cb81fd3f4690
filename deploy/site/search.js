// SPDX-License-Identifier: Apache-2.0
// Adapts the messages to and from the theme's search worker. The theme's versions have no common options for that.
{
  const QUERY = 2, RESULT = 3;
  let words = [];

  // Readers paste messages and flags, but the search engine reads ":" and "-" as operators.
  const post = Worker.prototype.postMessage;
  Worker.prototype.postMessage = function (message) {
    if (message.type === QUERY) {
      words = message.data.toLowerCase().match(/\w+/g) ?? [];
      message = { ...message, data: words.join(" ") };
    }
    post.call(this, message);
  };

  // The engine prefers the short rows of the reference. A guide goes first if its title or a heading has all words.
  const rankOf = ({ location, title }) => {
    const heading = title.replace(/<[^>]*>/g, "").toLowerCase();
    if (/\b(reference|design|repository)\//.test(location) || !words.every(word => heading.includes(word))) return 0;
    return location.includes("#") ? 1 : 2;
  };
  const best = page => Math.max(...page.map(rankOf));
  const data = Object.getOwnPropertyDescriptor(MessageEvent.prototype, "data").get;
  Object.defineProperty(MessageEvent.prototype, "data", {
    get() {
      const message = data.call(this);
      if (message?.type === RESULT) message.data.items.sort((a, b) => best(b) - best(a));
      return message;
    },
  });
}
