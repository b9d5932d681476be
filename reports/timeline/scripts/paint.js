// A canvas with the colours and the font of the page, and the few shapes that the timeline needs.

export class Painter {
  /** @type {Map<string, string>} */
  #colours = new Map();
  #style;

  /** Clear a canvas and give it a size in CSS pixels. @param {HTMLElement} target @param {number} width @param {number} height */
  constructor(target, width, height) {
    const canvas = /** @type {HTMLCanvasElement} */ (target);
    canvas.style.height = `${height}px`;
    canvas.width = Math.round(width * devicePixelRatio);
    canvas.height = Math.round(height * devicePixelRatio);
    this.#style = getComputedStyle(canvas);
    this.font = this.#style.fontFamily;
    this.context = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
    this.context.scale(devicePixelRatio, devicePixelRatio);
    this.context.textBaseline = "middle";
  }

  /** Choose the colour: a variable of the page such as "ok", or any colour of CSS. @param {string} name */
  use(name, opacity = 1) {
    const colour = this.#colours.get(name) ?? (this.#style.getPropertyValue(`--${name}`).trim() || name);
    this.#colours.set(name, colour);
    this.context.fillStyle = this.context.strokeStyle = colour;
    this.context.globalAlpha = opacity;
    return this;
  }

  /** @param {number} x @param {number} y @param {number} width @param {number} height */
  fill(x, y, width, height) {
    this.context.fillRect(x, y, width, height);
  }

  /** @param {number} x @param {number} y @param {number} width @param {number} height */
  outline(x, y, width, height, { thickness = 1, dashed = false } = {}) {
    this.context.lineWidth = thickness;
    this.context.setLineDash(dashed ? [3, 2] : []);
    this.context.strokeRect(x + 0.5, y + 0.5, width - 1, height - 1);
    this.context.setLineDash([]);
  }

  /**
   * Write text, shortened to `room` pixels, and return its width. Text of which too little would be left is omitted.
   * @param {string} text
   * @param {number} x
   * @param {number} y of its middle
   * @param {{room?: number, align?: CanvasTextAlign, size?: number, weight?: number}} options
   */
  write(text, x, y, { room = Number.POSITIVE_INFINITY, align = "left", size = 11, weight = 400 } = {}) {
    if (room < 16) return 0;
    const { context } = this;
    context.font = `${weight} ${size}px ${this.font}`;
    context.textAlign = align;
    const width = context.measureText(text).width;
    const kept = Math.floor((text.length * room) / width) - 2;
    if (width > room && kept < 3) return 0;
    context.fillText(width > room ? `${text.slice(0, kept)}…` : text, x, y + 0.5, Math.min(width, room));
    return Math.min(width, room);
  }

  /** @param {number} x @param {number} y @param {number} radius */
  diamond(x, y, radius) {
    this.#polygon([x, y - radius], [x + radius, y], [x, y + radius], [x - radius, y]);
  }

  /** Draw a bent arrow, so that the one back takes another way. Return its middle. @param {number[]} start @param {number[]} end */
  arrow([x1, y1], [x2, y2]) {
    const length = Math.hypot(x2 - x1, y2 - y1) || 1;
    const bend = Math.min(20 + length * 0.2, 40) / length;
    const [viaX, viaY] = [(x1 + x2) / 2 + (y2 - y1) * bend, (y1 + y2) / 2 - (x2 - x1) * bend];
    this.context.lineWidth = 1.3;
    this.context.beginPath();
    this.context.moveTo(x1, y1);
    this.context.quadraticCurveTo(viaX, viaY, x2, y2);
    this.context.stroke();
    const angle = Math.atan2(y2 - viaY, x2 - viaX);
    const barbs = [angle - 0.4, angle + 0.4].map((turn) => [x2 - 8 * Math.cos(turn), y2 - 8 * Math.sin(turn)]);
    this.#polygon([x2, y2], ...barbs);
    return [(x1 + 2 * viaX + x2) / 4, (y1 + 2 * viaY + y2) / 4];
  }

  /** @param {number} x @param {number} y @param {number} width @param {number} height */
  hatch(x, y, width, height) {
    this.clipped(x, y, width, height, () => {
      this.context.lineWidth = 1;
      this.context.beginPath();
      for (let at = x - height; at < x + width; at += 9) {
        this.context.moveTo(at, y + height);
        this.context.lineTo(at + height, y);
      }
      this.context.stroke();
    });
  }

  /** @param {number} x @param {number} y @param {number} width @param {number} height @param {() => void} draw */
  clipped(x, y, width, height, draw) {
    this.context.save();
    this.context.beginPath();
    this.context.rect(x, y, width, height);
    this.context.clip();
    draw();
    this.context.restore();
  }

  /** @param {...number[]} corners */
  #polygon(...corners) {
    this.context.beginPath();
    for (const [x, y] of corners) this.context.lineTo(x, y);
    this.context.fill();
  }
}
