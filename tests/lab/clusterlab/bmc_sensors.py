"""The sensors of an emulated BMC. ipmi_sim reads the value of each one from a file."""

import dataclasses
import os

from .system import write_file

THRESHOLD, SENSOR_SPECIFIC = 0x01, 0x6F  # reading types, from IPMI 2.0, table 42-1


@dataclasses.dataclass(frozen=True)
class Sensor:
    number: int
    sensor_type: int
    entity: int
    sound: int   # the raw reading, or the bits of the asserted states
    failed: int
    unit: int = 0
    factor: int = 1
    limits: tuple = ()  # the lower and the upper critical threshold; empty for a discrete sensor

    @property
    def reading_type(self):
        return THRESHOLD if self.limits else SENSOR_SPECIFIC


SENSORS = {
    "Inlet Temp": Sensor(1, 0x01, 0x07, sound=23, failed=60, unit=1, limits=(3, 47)),
    "Fan1": Sensor(2, 0x04, 0x1D, sound=50, failed=0, unit=18, factor=100, limits=(5, 250)),
    "PS1 Status": Sensor(3, 0x08, 0x0A, sound=0b01, failed=0b11),
}


def set_failed(directory, name, failed):
    """Fails or repairs the sensor `name` of the BMC in `directory`."""
    sensor = SENSORS[name]
    write_file(_value_file(directory, sensor), f"{sensor.failed if failed else sensor.sound}\n")


def emulator_commands(directory):
    """Returns the commands that add all sensors to ipmi_sim."""
    lines = []
    for name, sensor in SENSORS.items():
        target = f"0x20 0 {sensor.number}"
        lines.append(f"sensor_add {target} {sensor.sensor_type} {sensor.reading_type}"
                     f' poll 500 file "{_value_file(directory, sensor)}"')
        if sensor.limits:
            lower, upper = sensor.limits
            lines.append(f"sensor_set_threshold {target} readable 010010 0 {upper} 0 0 {lower} 0")
        masks = " ".join(["1" * 15] * 2 + ["0" * 15] * 2)
        lines.append(f"sensor_set_event_support {target} enable scanning per-state {masks}")
        lines.append("main_sdr_add 0x20 " + " ".join(map(hex, _record(name, sensor))))
    return "".join(f"{line}\n" for line in lines)


def _record(name, sensor):
    """Returns the full sensor record (IPMI 2.0, table 43-1), whose bytes are numbered from 1."""
    fields = {3: 0x51, 4: 0x01, 5: 43 + len(name), 6: 0x20, 8: sensor.number, 9: sensor.entity,
              10: 1, 13: sensor.sensor_type, 14: sensor.reading_type,
              21: 0x00 if sensor.limits else 0xC0, 22: sensor.unit, 25: sensor.factor,
              48: 0xC0 | len(name)}
    return bytes(fields.get(position, 0) for position in range(1, 49)) + name.encode()


def _value_file(directory, sensor):
    return os.path.join(directory, f"sensor-{sensor.number}")
